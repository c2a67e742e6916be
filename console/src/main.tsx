// The web console's entry: the login, or the pages.
import "./style.css";
import { render } from "preact";
import { useEffect, useState } from "preact/hooks";
import { ApiError, type Schemas, asApiError, change, token } from "./api";
import { forgetAnswers } from "./live";
import { Login, resumeSession } from "./pages/login";
import { Shell } from "./shell";

function App() {
  const [state, setState] = useState<{ session?: Schemas["Session"]; error?: ApiError }>();
  const end = (error?: ApiError) => {
    token.clear();
    forgetAnswers();
    setState({ error });
  };
  // Wrong tokens get an address blocked, so a refused one is never sent again.
  token.onRefused = () => (state?.session ? end(new ApiError("Your login has expired, or was revoked.", "Log in again.", 401)) : token.clear());
  useEffect(() => {
    const resume = () => {
      setState(undefined);
      resumeSession().then(
        (session) => setState({ session }),
        (thrown) => setState({ error: asApiError(thrown) }),
      );
    };
    resume();
    // A link that is pasted into an open tab does not load the page again.
    addEventListener("hashchange", () => location.hash.startsWith("#login=") && resume());
  }, []);

  if (!state) return <p class="loading">Loading…</p>;
  const { session, error } = state;
  if (!session) return <Login error={error} onLogin={(opened) => setState({ session: opened })} />;
  const logOut = () => {
    if (session.is_session) change("delete", "/v1/session", {}).catch(() => {});
    end();
  };
  return <Shell session={session} onLogout={logOut} />;
}

render(<App />, document.body);
