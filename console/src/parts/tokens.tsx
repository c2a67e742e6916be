// The cluster's API tokens and console sessions.
import { createToken, isOwn, revokeToken } from "../actions/tokens";
import { type Schemas, source } from "../api";
import { byName } from "../cluster";
import { useLive } from "../live";
import { Badge, Card, Empty, Loaded, Table, Time } from "./basics";
import { ActionButton } from "./dialog";

type Token = Schemas["Token"];

const isSession = ({ name }: Token) => /^console-[0-9a-f]{16}$/.test(name);
const hasExpired = ({ expires }: Token) => !!expires && Date.parse(expires) < Date.now();

function TokenTable({ label, tokens }: { label: string; tokens: Token[] }) {
  return (
    <Table label={label} head={["Name", "Role", "Created", "Expires", "Actions"]}>
      {tokens.map((token) => (
        <tr key={`${token.name} ${token.created}`}>
          <td class="lead">
            <strong>{token.user || token.name}</strong> {isOwn(token.name) && <span class="tag">this login</span>}
            {token.user && <small>{token.name}</small>}
          </td>
          <td data-label="Role">{token.role}</td>
          <td data-label="Created">
            <Time at={token.created} otherwise="unknown" />
          </td>
          <td data-label="Expires">{hasExpired(token) ? <Badge tone="warn">expired</Badge> : <Time at={token.expires} />}</td>
          <td class="actions">
            <div class="buttons">
              <ActionButton role="admin" look="risky" label={`Revoke ${token.name}`} opens={() => revokeToken(token)}>
                Revoke
              </ActionButton>
            </div>
          </td>
        </tr>
      ))}
    </Table>
  );
}

export function Tokens() {
  const list = useLive(source("/v1/tokens", {}), 30_000);
  const all = list.data?.tokens;
  const sessions = all?.filter((token) => isSession(token) && !hasExpired(token)).sort((a, b) => (b.created ?? "").localeCompare(a.created ?? "")) ?? [];
  const create = all && (
    <ActionButton role="admin" opens={() => createToken(all)}>
      Create token
    </ActionButton>
  );
  return (
    <>
      <Card title="API tokens" tools={create}>
        <Loaded from={list}>
          {({ tokens }) =>
            tokens.every(isSession) ? (
              <Empty icon="shield" title="There are no tokens">
                Create one for each program or person that uses the API.
              </Empty>
            ) : (
              <TokenTable label="API tokens" tokens={tokens.filter((token) => !isSession(token)).sort(byName)} />
            )
          }
        </Loaded>
      </Card>
      {sessions.length > 0 && (
        <Card title="Console sessions">
          <TokenTable label="Console sessions" tokens={sessions} />
        </Card>
      )}
    </>
  );
}
