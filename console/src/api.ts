// The daemon's API, typed by docs/openapi.json. URLs are relative to the page, so that it works under any path prefix.
import type { components, paths } from "./api.gen";

export type Schemas = components["schemas"];
export type Volume = Schemas["Volume"];
export type Pool = Schemas["Pool"];
export type Node = Schemas["Node"];
export type Job = Schemas["Job"];
export type Health = Schemas["ClusterHealth"]["health"];
export type Role = Schemas["Session"]["role"];

type Method = "get" | "post" | "put" | "patch" | "delete";
type PathWith<M extends Method> = { [P in keyof paths]: paths[P][M] extends { responses: unknown } ? P : never }[keyof paths];
type Json<T> = T extends { content: { "application/json": infer Body } } ? Body : undefined;
type Answer<Operation> = Operation extends { responses: infer R } ? Json<R[keyof R & (200 | 201 | 202 | 204)]> : never;
type Input<Operation> = (Operation extends { parameters: { path: infer P } } ? { path: P } : { path?: never }) & {
  query?: Operation extends { parameters: { query?: infer Q } } ? Q : never;
  body?: Operation extends { requestBody?: infer B } ? Json<NonNullable<B>> : never;
};

/** A URL that remembers the type of its answer. */
export type Source<T> = string & { readonly answer?: T };

const READ_MS = 10_000;
const READ_TRIES = 3;
/** For changes, and for reads that reach a backup target or walk a volume. */
export const SLOW_MS = 360_000;

export class ApiError extends Error {
  /** `status` is 0 if the daemon was not reached. `reason` names the condition behind a refusal, if there is one. */
  constructor(
    message: string,
    readonly hint = "",
    readonly status = 0,
    readonly reason = "",
  ) {
    super(message);
  }
}

export function asApiError(error: unknown): ApiError {
  return error instanceof ApiError ? error : new ApiError(error instanceof Error ? error.message : String(error), "", 500);
}

// Clusters behind one proxy share an origin, and so their storage.
const TOKEN_KEY = `oxbow-token:${location.pathname}`;

export const token = {
  get: () => sessionStorage.getItem(TOKEN_KEY) ?? localStorage.getItem(TOKEN_KEY),
  set(text: string, forAllTabs: boolean) {
    token.clear();
    (forAllTabs ? localStorage : sessionStorage).setItem(TOKEN_KEY, text);
  },
  clear() {
    sessionStorage.removeItem(TOKEN_KEY);
    localStorage.removeItem(TOKEN_KEY);
  },
  onRefused: () => {},
};

function urlOf(path: string, input: { path?: unknown; query?: unknown }): string {
  const values = input.path as Record<string, string>;
  const query = Object.entries(input.query ?? {})
    .filter(([, value]) => value !== undefined && value !== "")
    .map(([key, value]) => `${key}=${encodeURIComponent(String(value)).replaceAll("%2C", ",")}`);
  return path.slice(1).replace(/{(\w+)}/g, (_, key: string) => encodeURIComponent(values[key] ?? "")) + (query.length ? `?${query.join("&")}` : "");
}

async function request(method: Method, url: string, body: unknown, bearer: string | null, signal: AbortSignal): Promise<unknown> {
  const doubt = method === "get" ? "" : " The change may or may not have been made.";
  let response: Response;
  let text: string;
  try {
    response = await fetch(url, {
      method: method.toUpperCase(),
      headers: { ...(bearer && { Authorization: `Bearer ${bearer}` }), ...(body !== undefined && { "Content-Type": "application/json" }) },
      body: body === undefined ? undefined : JSON.stringify(body),
      signal,
    });
    text = await response.text();
  } catch {
    throw new ApiError(`The daemon does not answer.${doubt}`, "Check that oxbowd is running.");
  }
  const fromProxy = () => new ApiError(`A proxy answered in place of the daemon, with status ${response.status}.${doubt}`, "Check that oxbowd is running.");
  let answer: unknown;
  try {
    answer = text ? JSON.parse(text) : undefined;
  } catch {
    throw fromProxy();
  }
  if (response.ok) return answer;
  if (response.status === 401 && bearer === token.get()) token.onRefused();
  const error = answer as Schemas["Error"] | undefined;
  if (!error?.message) throw fromProxy();
  throw new ApiError(error.message, error.hint, response.status, error.reason);
}

export function source<P extends PathWith<"get">>(path: P, input: Input<paths[P]["get"]>): Source<Answer<paths[P]["get"]>> {
  return urlOf(path, input);
}

/** A load balancer takes a while to notice a dead node, so a read that reaches no daemon is repeated. A change never is. */
export async function read<T>(url: Source<T>, { bearer = token.get(), timeoutMs = READ_MS } = {}): Promise<T> {
  const signal = AbortSignal.timeout(timeoutMs);
  for (let tries = 1; ; tries++) {
    try {
      return (await request("get", url, undefined, bearer, signal)) as T;
    } catch (thrown) {
      if (asApiError(thrown).status || signal.aborted || tries === READ_TRIES) throw thrown;
    }
  }
}

export function change<M extends Exclude<Method, "get">, P extends PathWith<M>>(method: M, path: P, input: Input<paths[P][M]>, bearer = token.get(), timeoutMs = SLOW_MS) {
  return request(method, urlOf(path, input), input.body, bearer, AbortSignal.timeout(timeoutMs)) as Promise<Answer<paths[P][M]>>;
}
