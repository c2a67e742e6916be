// Keeps what is on the screen current. It polls, because a browser gives all its tabs only six connections to one daemon, and each open
// event stream would hold one. A hidden tab asks for nothing.
import { useLayoutEffect, useRef, useState } from "preact/hooks";
import { type ApiError, type Source, asApiError, read } from "./api";

export interface Live<T> {
  /** The last good answer. It stays while later requests fail. */
  data?: T;
  error?: ApiError;
  updated?: number;
  /** `data` answers an earlier question, such as the previous search. */
  isPrevious?: boolean;
}

const RETRY_MS = 2000;
const NEWS_GAP_MS = 3000;
const REMEMBERED = 50;
/** An older answer would be taken for the current state by somebody who returns to a page. */
const RECENT_MS = 5000;
/** What is asked less often changes seldom, and does not date a page. */
const DATING_MS = 30_000;

const wakers = new Set<(isUrgent: boolean) => void>();
const remembered = new Map<string, { data: unknown; updated: number }>();
/** When each part of the page on the screen was answered. */
const shownTimes = new Map<object, number>();

function recent<T>(key: string): Live<T> | undefined {
  const answer = remembered.get(key);
  return answer && Date.now() - answer.updated < RECENT_MS ? (answer as Live<T>) : undefined;
}

export const pageTimes = () => [...shownTimes.values()];

/** Asks everything again: at once after the user's own change, and within seconds after news of somebody else's. */
export function refresh(isUrgent = true): void {
  wakers.forEach((wake) => wake(isUrgent));
}

export function forgetAnswers(): void {
  remembered.clear();
}

document.addEventListener("visibilitychange", () => refresh());

interface Options {
  /** Keep showing the answer to the previous key until the new one arrives. */
  keepPrevious?: boolean;
  /** It is expensive, or polled often anyway, so news does not repeat it. */
  ignoreNews?: boolean;
  /** It belongs to no one page. */
  isShared?: boolean;
}

/** Calls `load` with its own last result, every `everyMs`. `key` names the question; null: there is none. */
export function useLoad<T>(key: string | null, load: (last?: T) => Promise<T>, everyMs: number, options: Options = {}): Live<T> {
  const [state, setState] = useState<Live<T> & { key?: string }>({});
  const latestLoad = useRef(load);
  latestLoad.current = load;
  useLayoutEffect(() => {
    if (key === null) return;
    let last = recent<T>(key);
    const dateShown = () => last?.updated && everyMs <= DATING_MS && !options.isShared && shownTimes.set(latestLoad, last.updated);
    dateShown();
    let timer: number | undefined;
    let [isStopped, isBusy, began, due] = [false, false, 0, 0];
    const schedule = (at: number) => {
      due = at;
      clearTimeout(timer);
      if (!isBusy) timer = window.setTimeout(() => void poll(), at - performance.now());
    };
    const poll = async () => {
      if (document.hidden) return;
      [isBusy, began] = [true, performance.now()];
      due = began + everyMs;
      try {
        const answer = { data: await latestLoad.current(last?.data), updated: Date.now() };
        if (isStopped) return;
        last = answer;
        dateShown();
        remembered.delete(key);
        remembered.set(key, answer);
        if (remembered.size > REMEMBERED) remembered.delete(remembered.keys().next().value as string);
        setState({ key, ...answer });
      } catch (thrown) {
        if (isStopped) return;
        const error = asApiError(thrown);
        setState({ key, ...last, error });
        if (!error.status) due = Math.min(due, performance.now() + RETRY_MS);
      }
      isBusy = false;
      schedule(due);
    };
    const wake = (isUrgent: boolean) => {
      if (isUrgent) schedule(0);
      else if (!options.ignoreNews) schedule(Math.min(due, began + NEWS_GAP_MS));
    };
    wakers.add(wake);
    void poll();
    return () => {
      isStopped = true;
      clearTimeout(timer);
      wakers.delete(wake);
      shownTimes.delete(latestLoad);
    };
  }, [key, everyMs]);

  if (key === null) return {};
  if (state.key === key) return state;
  return recent<T>(key) ?? (options.keepPrevious ? { data: state.data, isPrevious: true } : {});
}

export function useLive<T>(url: Source<T> | null, everyMs: number, options?: Options): Live<T> {
  return useLoad(url, () => read<T>(url ?? ""), everyMs, options);
}
