// Logging in: with single sign-on, a link, a stored or pasted token, or a client certificate.
import { useState } from "preact/hooks";
import { ApiError, type Schemas, asApiError, change, read, source, token } from "../api";
import { oxbow } from "../format";
import { useLive } from "../live";
import { Command, Failure } from "../parts/basics";
import { beginSingleSignOn, finishSingleSignOn } from "../sso";

type Session = Schemas["Session"];

const SESSION = source("/v1/session", {});

/** Undefined: the user has to log in. */
export async function resumeSession(): Promise<Session | undefined> {
  const code = /^#login=([\w.-]+)/.exec(location.hash)?.[1];
  let loginError = await finishSingleSignOn().then(() => undefined, asApiError);
  if (code) {
    history.replaceState(null, "", "#/");
    try {
      token.set((await change("post", "/v1/session", {}, code)).token ?? "", true);
    } catch (thrown) {
      loginError = asApiError(thrown);
      if (loginError.status === 401 || loginError.status === 403) loginError = new ApiError("This link has been used, or has expired.", "Run 'oxbow ui' for a new one.", 401);
    }
  }
  try {
    return await read(SESSION);
  } catch (thrown) {
    if (loginError || asApiError(thrown).status !== 401) throw loginError ?? thrown;
    return undefined;
  }
}

export function Login({ error: earlier, onLogin }: { error?: ApiError; onLogin: (session: Session) => void }) {
  const [text, setText] = useState("");
  const [isKept, setKept] = useState(false);
  const [error, setError] = useState<ApiError>();
  const submit = async (event: Event) => {
    event.preventDefault();
    // As it may have been copied: from a header, a quoted string, or a file with a byte-order mark.
    const bearer = text.trim().replace(/^(authorization:\s*)?bearer\s+/i, "").replace(/^["']|["']$/g, "");
    const refused = new ApiError("The cluster does not know that token.", "It may have expired, or been revoked.", 401);
    try {
      if (!/^[\w.-]+$/.test(bearer)) throw refused;
      const session = await read(SESSION, { bearer });
      token.set(bearer, isKept);
      onLogin(session);
    } catch (thrown) {
      setError(asApiError(thrown).status === 401 ? refused : asApiError(thrown));
    }
  };
  const hasSingleSignOn = useLive(source("/v1/sso/login", {}), 30_000).data?.is_enabled;
  const shown = error ?? earlier;
  return (
    <main class="login">
      <form class="card" onSubmit={(event) => void submit(event)}>
        <div class="brand">
          <img src="icon.svg" alt="" />
          <h1>Log in to Oxbow</h1>
        </div>
        {shown && <Failure error={shown} />}
        {hasSingleSignOn && (
          <button class="primary" type="button" onClick={() => void beginSingleSignOn().catch((thrown) => setError(asApiError(thrown)))}>
            Log in with single sign-on
          </button>
        )}
        <div>
          <p>For a link that logs you in, run this on any node:</p>
          <Command text={oxbow("ui")} />
        </div>
        <div class="field">
          <label for="token">Or paste an API token</label>
          <input id="token" type="password" autocomplete="current-password" required value={text} onInput={(event) => setText(event.currentTarget.value)} />
        </div>
        <div class="field check">
          <label for="kept">Remember it in this browser</label>
          <input id="kept" type="checkbox" checked={isKept} onChange={(event) => setKept(event.currentTarget.checked)} />
        </div>
        <button class={hasSingleSignOn ? undefined : "primary"} type="submit">
          Log in
        </button>
      </form>
    </main>
  );
}
