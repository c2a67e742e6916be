// Actions. Each is data: its fields, its command line and its request. One dialog shows them all.
import type { ComponentChildren } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { type ApiError, type Role, asApiError } from "../api";
import { useMay } from "../cluster";
import { hasUnit, parseDuration, parseSize, sizeWord } from "../format";
import { refresh } from "../live";
import { Command, Failure, Notice } from "./basics";
import { Icon } from "./icon";

export interface Field {
  label: string;
  /** A "time" is local, as `new Date()` reads it. */
  kind?: "size" | "duration" | "number" | "secret" | "checkbox" | "time";
  /** Values and their labels. */
  options?: [string, string][];
  initial?: string;
  isOptional?: boolean;
  help?: string;
  /** What is wrong with a value that is not empty, if anything. */
  check?: (value: string, values: Record<string, string>) => string | undefined;
  shownIf?: (values: Record<string, string>) => boolean;
}

/** Bytes per second. Empty is no limit. */
export function rateField(label: string, now?: number | null): Field {
  return { label, kind: "size", isOptional: true, initial: now ? sizeWord(now).replace(/\d$/, "$&B") : "", help: "Per second, like 100M. Empty: no limit." };
}

/** A hidden field is empty. `changed` has the values that differ from the initial ones. An edit sends only those, so that it undoes nobody else's change. */
export interface Action<Key extends string = string> {
  title: string;
  /** On the button that carries it out. */
  verb: string;
  about?: ComponentChildren;
  fields?: Record<Key, Field>;
  /** It can be carried out only once a field has changed. */
  isEdit?: boolean;
  /** What would be lost, and the name that has to be typed. */
  loss?(values: Record<Key, string>): { what: string; name: string } | undefined;
  warning?(values: Record<Key, string>, changed: Partial<Record<Key, string>>): string | undefined;
  commands?(values: Record<Key, string>, changed: Partial<Record<Key, string>>): string[];
  /** Resolves to the sentence that reports success, or to the next dialog. Without it, the dialog only explains. */
  run?(values: Record<Key, string>, changed: Partial<Record<Key, string>>): Promise<string | Action>;
}

/** Infers the names of the fields. */
export function action<Key extends string = never>(definition: Action<Key>): Action {
  return definition as Action;
}

/** Only this dialog holds the secret, so it is gone once that closes. */
export const secretOnce = (title: string, what: string, secret: string, use: string) =>
  action({
    title,
    verb: "",
    about: (
      <>
        <Notice tone="warn">Copy the {what} now. It cannot be shown again.</Notice>
        <Command text={secret} what={what} />
        <p>{use}</p>
      </>
    ),
  });

type Opener = () => Action | Promise<Action>;

let open: (opener: Opener) => void = () => {};

export function ActionButton({ role = "operate", look, label, opens, children }: { role?: Role; look?: string; label?: string; opens: Opener; children: string }) {
  if (!useMay(role)) return null;
  return (
    <button type="button" class={look} aria-label={label} onClick={() => open(opens)}>
      {children}
    </button>
  );
}

export function Menu({ role = "operate", label, children }: { role?: Role; label: string; children: ComponentChildren }) {
  const menu = useRef<HTMLDetailsElement>(null);
  const close = (refocus: boolean) => {
    if (!menu.current?.open) return;
    menu.current.open = false;
    if (refocus) menu.current.querySelector("summary")?.focus();
  };
  useEffect(() => {
    const onElsewhere = (event: Event) => menu.current?.contains(event.target as Node) || close(false);
    addEventListener("pointerdown", onElsewhere);
    addEventListener("focusin", onElsewhere);
    return () => {
      removeEventListener("pointerdown", onElsewhere);
      removeEventListener("focusin", onElsewhere);
    };
  }, []);
  if (!useMay(role)) return null;
  return (
    <details class="menu" ref={menu} onKeyDown={(event) => event.key === "Escape" && close(true)}>
      <summary aria-label={label}>
        More <Icon name="down" />
      </summary>
      <div onClickCapture={() => close(true)}>{children}</div>
    </details>
  );
}

function tidied(field: Field, typed: string): string {
  const text = field.kind === "secret" ? typed : typed.trim();
  return field.kind === "number" && /^\d{1,3}([,\s]\d{3})+$/.test(text) ? text.replace(/\D/g, "") : text;
}

function mistakeIn(field: Field, value: string, values: Record<string, string>): string {
  if (!value) return field.isOptional || field.options || field.kind === "checkbox" ? "" : "This is required.";
  if (field.kind === "size" && !parseSize(value)) return "Write a size like 512M, 10G or 1.5T.";
  if (field.kind === "duration" && !parseDuration(value)) return "Write a duration with its unit, like 12h or 30d.";
  const mistake = field.check?.(value, values);
  if (mistake) return mistake;
  if (field.kind === "size" && !hasUnit(value)) return `Add a unit, like ${value}M or ${value}G.`;
  return field.kind === "number" && !/^\d{1,15}$/.test(value) ? "Write a whole number." : "";
}

function FieldInput({ name, field, value, mistake, set }: { name: string; field: Field; value: string; mistake: string; set: (value: string) => void }) {
  const common = { id: `field-${name}`, "aria-describedby": `help-${name}`, "aria-invalid": !!mistake };
  return (
    <div class={field.kind === "checkbox" ? "field check" : "field"}>
      <label for={common.id}>
        {field.label}
        {field.isOptional && <span class="muted"> (optional)</span>}
      </label>
      {field.options ? (
        <select {...common} value={value} onChange={(event) => set(event.currentTarget.value)}>
          {field.options.map(([option, text]) => (
            <option value={option}>{text}</option>
          ))}
        </select>
      ) : field.kind === "checkbox" ? (
        <input {...common} type="checkbox" checked={!!value} onChange={(event) => set(event.currentTarget.checked ? "yes" : "")} />
      ) : field.kind === "time" ? (
        <input {...common} type="datetime-local" step="0.001" defaultValue={value} onInput={(event) => set(event.currentTarget.value)} />
      ) : (
        <input
          {...common}
          {...(field.kind === "secret" ? { type: "password", autocomplete: "new-password" } : { type: "text", autocomplete: "off" })}
          inputMode={field.kind === "number" ? "numeric" : undefined}
          autocapitalize="off"
          spellcheck={false}
          value={value}
          onInput={(event) => set(event.currentTarget.value)}
        />
      )}
      <small id={`help-${name}`} class={mistake && "mistake"}>
        {mistake || field.help}
      </small>
    </div>
  );
}

type Result = { text?: string; error?: ApiError };

function ActionDialog({ action, onClose, onResult }: { action: Action; onClose: () => void; onResult: (result: Result) => void }) {
  const dialog = useRef<HTMLDialogElement>(null);
  const fields = Object.entries(action.fields ?? {});
  const initial = Object.fromEntries(fields.map(([name, field]) => [name, field.initial ?? field.options?.[0]?.[0] ?? ""]));
  const [typed, setTyped] = useState(initial);
  const [confirmation, setConfirmation] = useState("");
  const [wasTried, setTried] = useState(false);
  const [isBusy, setBusy] = useState(false);
  const [error, setError] = useState<ApiError>();
  useLayoutEffect(() => {
    dialog.current?.showModal();
    // With a secret, its copy button: one Enter too many must not close the dialog.
    dialog.current?.querySelector<HTMLElement>("input, select, .about > .command button, .dialog-foot button")?.focus();
  }, []);

  const shownWith = (texts: typeof typed) => fields.filter(([, field]) => field.shownIf?.(texts) ?? true);
  const valuesOf = (texts: typeof typed) => Object.fromEntries([...fields.map(([name]) => [name, ""] as const), ...shownWith(texts).map(([name, field]) => [name, tidied(field, texts[name] ?? "")] as const)]);
  const [shown, values, before] = [shownWith(typed), valuesOf(typed), valuesOf(initial)];
  const changed = Object.fromEntries(Object.entries(values).filter(([name, value]) => value !== before[name]));
  const loss = action.loss?.(values);
  const warning = action.warning?.(values, changed);
  const isReady = (!loss || confirmation.trim() === loss.name) && (!action.isEdit || Object.keys(changed).length > 0);
  const submit = async (event: Event) => {
    event.preventDefault();
    setTried(true);
    const wrong = shown.find(([name, field]) => mistakeIn(field, values[name] ?? "", values));
    if (wrong) document.getElementById(`field-${wrong[0]}`)?.focus();
    if (wrong || isBusy || !isReady || !action.run) return;
    setBusy(true);
    setError(undefined);
    try {
      const outcome = await action.run(values, changed);
      dialog.current?.close();
      if (typeof outcome === "string") onResult({ text: outcome });
      else open(() => outcome);
    } catch (thrown) {
      // A browser lets a second Escape close even a busy dialog.
      if (dialog.current?.open) setError(asApiError(thrown));
      else onResult({ error: asApiError(thrown) });
    }
    setBusy(false);
    refresh();
  };

  return (
    <dialog ref={dialog} aria-labelledby="dialog-title" onClose={onClose} onCancel={(event) => isBusy && event.preventDefault()}>
      <form onSubmit={(event) => void submit(event)} noValidate>
        <h2 id="dialog-title">{action.title}</h2>
        {action.about && <div class="about">{action.about}</div>}
        <div class="fields">
          {shown.map(([name, field]) => (
            <FieldInput key={name} name={name} field={field} value={typed[name] ?? ""} mistake={wasTried ? mistakeIn(field, values[name] ?? "", values) : ""} set={(value) => setTyped((old) => ({ ...old, [name]: value }))} />
          ))}
        </div>
        {warning && <Notice tone="warn">{warning}</Notice>}
        {loss && (
          <>
            <Notice tone="warn">{loss.what}</Notice>
            <FieldInput name="confirmation" field={{ label: `Type ${loss.name} to confirm` }} value={confirmation} mistake="" set={setConfirmation} />
          </>
        )}
        {action.commands && (
          <div>
            <small>{action.run ? "The same on the command line" : "On the command line"}</small>
            <Command text={action.commands(values, changed).join("\n")} />
          </div>
        )}
        {error && <Failure error={error} />}
        <div class="dialog-foot">
          <button type="button" disabled={isBusy} onClick={() => dialog.current?.close()}>
            {action.run ? "Cancel" : "Close"}
          </button>
          {action.run && (
            <button type="submit" class={loss ? "danger" : "primary"} disabled={!isReady} aria-busy={isBusy}>
              {isBusy ? "Working…" : action.verb}
            </button>
          )}
        </div>
      </form>
    </dialog>
  );
}

const TOAST_MS = 8000;

/** Shows the open action, and then its result. */
export function Actions() {
  const [current, setCurrent] = useState<{ action: Action; serial: number }>();
  const [toast, setToast] = useState<Result>();
  open = (opener) => {
    Promise.resolve(opener()).then(
      (action) => setCurrent((old) => ({ action, serial: (old?.serial ?? 0) + 1 })),
      (thrown) => setToast({ error: asApiError(thrown) }),
    );
  };
  useEffect(() => {
    const timer = setTimeout(() => setToast(undefined), TOAST_MS);
    return () => clearTimeout(timer);
  }, [toast]);
  return (
    <>
      {current && <ActionDialog key={current.serial} action={current.action} onClose={() => setCurrent((now) => (now === current ? undefined : now))} onResult={setToast} />}
      <div class="toast" role="status">
        {toast && (toast.error ? <Failure error={toast.error} /> : <Notice tone="good">{toast.text}</Notice>)}
      </div>
    </>
  );
}
