// Turns JSX into DOM nodes, and keeps them current. Components and hooks work as in React; attributes have their HTML names.
// It takes a library's place so that esbuild alone builds the console: Debian and Ubuntu have no current Preact without Node.js.
import type { JSX as Dom } from "preact"; // only the types of HTML's attributes

export type Children = JSX.Element | string | number | boolean | null | undefined | readonly Children[];
type Props = Record<string, unknown> & { children?: Children };
type Component = (props: Props) => Children;
type Key = string | number;

// eslint-disable-next-line @typescript-eslint/no-namespace -- where TypeScript looks for the types of JSX
export declare namespace JSX {
  interface Element {
    type: string | Component;
    props: Props;
    key?: Key;
    /** Which no JSON can have, so that an answer of the API is never taken for an element. */
    mark: typeof ELEMENT;
  }
  type ElementType = string | ((props: never) => Children);
  type ElementChildrenAttribute = { children: unknown };
  type IntrinsicAttributes = { key?: Key };
  type IntrinsicElements = Dom.IntrinsicElements;
}

const ELEMENT = Symbol();
const TEXT = "#text";

// The compiler calls these three.
export const jsx = (type: string | Component, props: Props, key?: Key): JSX.Element => ({ type, props, key, mark: ELEMENT });
export const jsxs = jsx;
export const Fragment: Component = ({ children }) => children;

/** The values of the providers above. */
type Contexts = ReadonlyMap<object, unknown>;

/** An element that is on the page. */
interface Shown {
  type: JSX.Element["type"];
  key?: Key;
  props: Props;
  /** A child that shows nothing keeps its place, so that those after it keep their state when it appears. */
  children: (Shown | undefined)[];
  node?: Element | Text;
  /** The props for which the node has a listener. */
  events?: Set<string>;
  // The rest is a component's.
  hooks: unknown[];
  cleanups: Map<object, void | (() => void)>;
  output?: Children;
  contexts?: Contexts;
  provided?: Contexts;
  isStale?: boolean;
}

// ---- attributes ----

/** What a user changes, and the attribute therefore does not tell. */
const LIVE = ["value", "checked", "indeterminate"];

function setProp(shown: Shown, node: Element, name: string, value: unknown): void {
  const [, event, capture] = /^on([A-Z].*?)(Capture)?$/.exec(name) ?? [];
  if (event) {
    if (shown.events?.has(name)) return;
    (shown.events ??= new Set()).add(name);
    node.addEventListener(event.toLowerCase(), (happened) => (shown.props[name] as EventListener | undefined)?.(happened), !!capture);
  } else if (name === "ref") {
    if (value) (value as { current: unknown }).current = node;
  } else if (name === "style") {
    node.removeAttribute("style");
    Object.assign((node as HTMLElement).style, value); // the content security policy forbids the attribute
  } else if (name === "defaultValue") {
    (node as HTMLInputElement).defaultValue = String(value ?? "");
  } else {
    const isWord = name.includes("-") || name === "spellcheck"; // these have "true" and "false" as values
    if (value === undefined || value === null || (value === false && !isWord)) node.removeAttribute(name);
    else node.setAttribute(name, value === true && !isWord ? "" : String(value));
  }
}

function setProps(shown: Shown, node: Element, old: Props): void {
  const { props } = shown;
  const live = node instanceof HTMLInputElement || node instanceof HTMLSelectElement ? LIVE : [];
  for (const name of Object.keys({ ...old, ...props })) {
    if (name !== "children" && !live.includes(name) && props[name] !== old[name]) setProp(shown, node, name, props[name]);
  }
  for (const name of live) if (props[name] !== undefined && props[name] !== Reflect.get(node, name)) Reflect.set(node, name, props[name]);
}

// ---- the tree ----

let current: { shown: Shown; hook: number };
let effects: (() => void)[] = [];

function elementOf(child: Children): JSX.Element | undefined {
  if (Array.isArray(child)) return jsx(Fragment, { children: child });
  if (typeof child === "string" || typeof child === "number") return jsx(TEXT, { text: String(child) });
  return (child as JSX.Element | undefined)?.mark === ELEMENT ? (child as JSX.Element) : undefined;
}

function remove(shown: Shown | undefined): void {
  shown?.children.forEach(remove);
  shown?.cleanups.forEach((cleanup) => cleanup?.());
  const ref = shown?.node && (shown.props.ref as { current: unknown } | undefined);
  if (ref && ref.current === shown?.node) ref.current = null;
}

const nodesOf = (shown: Shown | undefined): (Element | Text)[] => (shown?.node ? [shown.node] : (shown?.children.flatMap(nodesOf) ?? []));

/** A child continues the one of its type that had its key, or without a key, its place. */
function updateChildren(parent: Shown, children: Children, contexts: Contexts, isSvg: boolean): void {
  const nameOf = (key: Key | undefined, place: number) => (key === undefined ? place : `key ${key}`);
  const left = new Set(parent.children);
  const named = new Map(parent.children.map((shown, place) => [nameOf(shown?.key, place), shown]));
  const pairs = (Array.isArray(children) ? children : [children]).map(elementOf).map((element, place) => {
    const old = named.get(nameOf(element?.key, place));
    return { element, old: old?.type === element?.type && left.delete(old) ? old : undefined };
  });
  for (const shown of left) {
    remove(shown);
    for (const node of nodesOf(shown)) node.remove();
  }
  parent.children = pairs.map(({ element, old }) => element && update(old, element, contexts, isSvg));
}

/** Leaves alone the nodes that are in order, since a move takes the focus away, and those that others have added. */
function arrange(parent: Element, children: Shown["children"]): void {
  const nodes = new Set<Node>(children.flatMap(nodesOf));
  let next = parent.firstChild;
  for (const node of nodes) {
    while (next && !nodes.has(next)) next = next.nextSibling;
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

function update(old: Shown | undefined, { type, props, key }: JSX.Element, contexts: Contexts, isInSvg: boolean): Shown {
  const shown: Shown = old ?? { type, key, props: {}, children: [], hooks: [], cleanups: new Map() };
  const before = shown.props;
  shown.props = props;
  if (type === TEXT) {
    const node = (shown.node ??= new Text());
    if (props.text !== before.text) node.nodeValue = props.text as string;
  } else if (typeof type === "string") {
    const isSvg = isInSvg || type === "svg";
    const node = (shown.node ??= isSvg ? document.createElementNS("http://www.w3.org/2000/svg", type) : document.createElement(type)) as Element;
    updateChildren(shown, props.children, contexts, isSvg);
    arrange(node, shown.children);
    if (props !== before) setProps(shown, node, before); // after the children: a select's value is one of its options
  } else {
    const others = effects;
    effects = [];
    if (props !== before || contexts !== shown.contexts || shown.isStale) {
      Object.assign(shown, { contexts, isStale: false });
      current = { shown, hook: 0 };
      try {
        shown.output = type(props);
      } catch (error) {
        reportError(error); // the rest of the page stays current
      }
    }
    const own = effects;
    effects = others;
    updateChildren(shown, shown.output, shown.provided ?? contexts, isInSvg);
    effects.push(...own);
  }
  return shown;
}

let redraw: () => void;
let isDue = false;

/** Once for a page. */
export function render(element: JSX.Element, parent: Element): void {
  const none: Contexts = new Map();
  let root: Shown | undefined;
  redraw = () => {
    isDue = false;
    root = update(root, element, none, false);
    arrange(parent, [root]);
    for (const effect of effects.splice(0)) effect();
  };
  redraw();
}

// ---- hooks ----

function useKept<T>(make: (shown: Shown) => T): T {
  return (current.shown.hooks[current.hook++] ??= make(current.shown)) as T;
}

export function useRef<T>(initial: T): { current: T };
export function useRef<T>(initial: T | null): { current: T | null };
export function useRef<T>(initial: T) {
  return useKept(() => ({ current: initial }));
}

type State<T> = [T, (next: T | ((old: T) => T)) => void];

export function useState<T>(initial: T | (() => T)): State<T>;
export function useState<T>(): State<T | undefined>;
export function useState(initial?: unknown) {
  const state: State<unknown> = useKept((shown) => [
    initial instanceof Function ? initial() : initial,
    (next) => {
      const value = next instanceof Function ? next(state[0]) : next;
      if (Object.is(value, state[0])) return;
      state[0] = value;
      shown.isStale = true;
      if (!isDue) queueMicrotask(redraw);
      isDue = true;
    },
  ]);
  return state;
}

/** Runs when the DOM is current and not yet painted, after the effects of the children, and again when an input has changed. */
export function useEffect(effect: () => void | (() => void), inputs: unknown[]): void {
  const { cleanups } = current.shown;
  const last = useRef<unknown[] | undefined>(undefined);
  if (last.current?.every((input, i) => Object.is(input, inputs[i]))) return;
  last.current = inputs;
  effects.push(() => {
    cleanups.get(last)?.();
    cleanups.set(last, effect());
  });
}

interface Context<T> {
  Provider(props: { value: T; children: Children }): Children;
}

export function createContext<T>(): Context<T> {
  const context: Context<T> = {
    Provider({ value, children }) {
      current.shown.provided = new Map(current.shown.contexts).set(context, value);
      return children;
    },
  };
  return context;
}

export const useContext = <T>(context: Context<T>) => current.shown.contexts?.get(context) as T;
