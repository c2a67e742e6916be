// Single sign-on: to the identity provider and back. The daemon talks to the provider, and the browser only keeps the login's verifier meanwhile.
import { ApiError, change, token } from "./api";

const KEY = `oxbow-sso:${location.pathname}`;
const redirectUri = () => location.origin + location.pathname;

export async function beginSingleSignOn(): Promise<void> {
  const { url, state, verifier } = await change("post", "/v1/sso/login", { body: { redirect_uri: redirectUri() } }, null);
  sessionStorage.setItem(KEY, JSON.stringify({ state, verifier, view: location.hash }));
  location.assign(url);
}

/** Stores the session, if the provider has just sent the browser here. */
export async function finishSingleSignOn(): Promise<void> {
  const answer = new URLSearchParams(location.search);
  if (!answer.has("state")) return;
  const { state, verifier = "", view = "" } = JSON.parse(sessionStorage.getItem(KEY) ?? "{}") as Record<string, string | undefined>;
  sessionStorage.removeItem(KEY);
  history.replaceState(null, "", redirectUri() + view);
  // Anybody can make such a link, so neither its code nor its error text is used.
  if (!state || answer.get("state") !== state) throw new ApiError("This login was not started in this browser tab.", "Log in again.", 403);
  const code = answer.get("code");
  if (!code) throw new ApiError(`The identity provider refused the login: ${answer.get("error_description") ?? answer.get("error") ?? "it gave no reason"}`, "", 403);
  const session = await change("post", "/v1/sso/session", { body: { code, state, verifier, redirect_uri: redirectUri(), iss: answer.get("iss") ?? undefined } }, null);
  token.set(session.token ?? "", true);
}
