// A real OpenID Connect provider on loopback, for tests of single sign-on. Run `npm ci` in this folder first.
//
//     node provider.js [--tls CERT,KEY] REDIRECT_URI...
//
// It prints its issuer on one line, and runs until its standard input closes.
//   clients   "oxbow", with the secret below; "oxbow-public", without one
//   login     a form with the field "login" and a button. The users are those in GROUPS
//   POST /test/rotate?alg=ES256&keep=1    sign with a new key; without `keep`, the old ones are withdrawn
//   POST /test/sign                       {"header", "claims"} as a JWT. With "alg": "HS256", the secret is the public key
//   POST /test/hang?on=1                  answer nothing but these routes
//   POST /test/slash                      from now on, its issuer ends in a slash
//   POST /test/count                      how often the keys were fetched
import crypto from "node:crypto";
import fs from "node:fs";
import http from "node:http";
import https from "node:https";
import { text } from "node:stream/consumers";
import Provider from "oidc-provider";

const SECRET = "a secret: 100% +odd";
const GROUPS = { alice: ["staff", "storage-admins"], bob: ["staff"], carol: ["cn=ops,dc=example"], mallory: ["guests"] };

const redirects = process.argv.slice(2);
const pem = redirects[0] === "--tls" && redirects.splice(0, 2)[1].split(",").map((path) => fs.readFileSync(path));
const server = pem ? https.createServer({ cert: pem[0], key: pem[1] }) : http.createServer();
await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
const issuer = `${pem ? "https" : "http"}://127.0.0.1:${server.address().port}`;
console.info = console.warn = () => {};

let keys = [];
let provider;
let hangs = false;
let slash = "";
let keyFetches = 0;

function rotate(alg, keep) {
  const pair = alg === "ES256" ? crypto.generateKeyPairSync("ec", { namedCurve: "P-256" }) : crypto.generateKeyPairSync("rsa", { modulusLength: 2048 });
  keys = [{ ...pair, alg, kid: crypto.randomUUID() }, ...(keep ? keys : [])];
  const client = { redirect_uris: redirects, id_token_signed_response_alg: alg };
  provider = new Provider(issuer + slash, {
    clients: [
      { ...client, client_id: "oxbow", client_secret: SECRET },
      { ...client, client_id: "oxbow-public", token_endpoint_auth_method: "none" },
    ],
    jwks: { keys: keys.map((key) => ({ ...key.privateKey.export({ format: "jwk" }), kid: key.kid, alg: key.alg, use: "sig" })) },
    cookies: { keys: ["for tests"] },
    claims: { openid: ["sub"], profile: ["preferred_username"], email: ["email", "email_verified"], groups: ["groups"] },
    pkce: { required: () => true },
    features: { devInteractions: { enabled: false } },
    findAccount: (_, id) => ({ accountId: id, claims: () => ({ sub: id, email: "boss@example.org", email_verified: id === "id-alice", preferred_username: id.replace("id-", ""), groups: GROUPS[id.replace("id-", "")] }) }),
  });
}

function sign({ header, claims }) {
  const [key] = keys;
  const full = { alg: key.alg, kid: key.kid, ...header };
  const input = [full, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const pss = full.alg === "PS256" ? { padding: crypto.constants.RSA_PKCS1_PSS_PADDING, saltLength: 32 } : {};
  let signature = crypto.sign("sha256", Buffer.from(input), { key: key.privateKey, dsaEncoding: "ieee-p1363", ...pss });
  if (full.alg === "none") signature = Buffer.alloc(0);
  if (full.alg === "HS256") signature = crypto.createHmac("sha256", key.publicKey.export({ type: "spki", format: "pem" })).update(input).digest();
  return `${input}.${signature.toString("base64url")}`;
}

async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === "GET") {
    response.setHeader("Content-Type", "text/html");
    return response.end('<!doctype html><title>Sign in</title><form method="post"><input name="login"><button>Sign in</button></form>');
  }
  const accountId = `id-${new URLSearchParams(await text(request)).get("login")}`;
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

server.on("request", async (request, response) => {
  const { pathname, searchParams } = new URL(request.url, issuer);
  if (pathname === "/test/sign") return response.end(sign(JSON.parse(await text(request))));
  if (pathname === "/test/slash") slash = "/";
  if (pathname === "/test/rotate" || pathname === "/test/slash") rotate(searchParams.get("alg") ?? "RS256", searchParams.has("keep"));
  if (pathname === "/test/hang") hangs = searchParams.has("on");
  if (pathname.startsWith("/test/")) return response.end(String(keyFetches));
  if (hangs) return undefined;
  if (pathname === "/jwks") keyFetches += 1;
  if (pathname.startsWith("/interaction/")) return interact(request, response).catch((error) => response.writeHead(400).end(String(error)));
  return provider.callback()(request, response);
});

rotate("RS256", false);
console.log(issuer);
process.stdin.on("end", () => process.exit(0)).resume();
