// Every view has a URL. It is in the fragment, which no proxy sees and no path prefix changes.
import { useEffect, useState } from "preact/hooks";

export interface Place {
  page: string;
  id?: string;
  query: URLSearchParams;
}

function here(): Place {
  const [, path = "", query = ""] = /^#?\/?([^?]*)\??(.*)$/.exec(location.hash) ?? [];
  const [page = "", id] = path.split("/");
  return { page, id: id || undefined, query: new URLSearchParams(query) };
}

export function usePlace(): Place {
  const [place, setPlace] = useState(here);
  useEffect(() => {
    const update = () => setPlace(here());
    update();
    addEventListener("hashchange", update);
    return () => removeEventListener("hashchange", update);
  }, []);
  return place;
}

/** Changes this view's parameters without adding to the browser's history. An empty value removes one. */
export function setQuery(changes: Record<string, string>): void {
  const { query } = here();
  for (const [key, value] of Object.entries(changes)) {
    if (value) query.set(key, value);
    else query.delete(key);
  }
  const text = query.toString();
  history.replaceState(null, "", `${location.hash.split("?")[0] || "#/"}${text && `?${text}`}`);
  dispatchEvent(new Event("hashchange"));
}
