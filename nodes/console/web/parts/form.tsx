import type { ComponentChildren, JSX } from "preact";
import { useId } from "preact/hooks";
import { Message } from "./notice";

/** Gives the text of a field, trimmed unless its name is `password`. */
export type ReadField = (name: string) => string;

interface FormProps {
  /** `button` is the value of the button that was pressed. */
  onSubmit: (read: ReadField, button: string) => void;
  children: ComponentChildren;
}

export function Form({ onSubmit, children }: FormProps): JSX.Element {
  const submit = (event: SubmitEvent): void => {
    event.preventDefault();
    const values = new FormData(event.currentTarget as HTMLFormElement);
    const read = (name: string): string => {
      const text = String(values.get(name) ?? "");
      return name === "password" ? text : text.trim();
    };
    onSubmit(read, event.submitter?.getAttribute("value") ?? "");
  };
  return (
    <form class="stack" onSubmit={submit}>
      {children}
    </form>
  );
}

interface FieldProps {
  label: string;
  name: string;
  initial?: string | null;
  help?: string;
  /** Makes it a text area. */
  lines?: number;
  isCode?: boolean;
  type?: "password" | "number";
  placeholder?: string;
  required?: boolean;
  readOnly?: boolean;
  autofocus?: boolean;
  autocomplete?: string;
}

export function Field({ label, initial, help, lines, isCode, type, ...rest }: FieldProps): JSX.Element {
  const id = useId();
  const shared = { id, defaultValue: initial ?? "", class: isCode ? "mono" : "", spellcheck: false, ...rest };
  const described = { "aria-describedby": help && `${id}-help`, autocomplete: rest.autocomplete ?? "off" };
  return (
    <div class="field">
      <label for={id}>{label}</label>
      {lines ? (
        <textarea rows={lines} {...shared} {...described} />
      ) : (
        <input type={(type ?? "text") as "text"} {...shared} {...described} />
      )}
      {help && (
        <small id={`${id}-help`}>
          <Message text={help} />
        </small>
      )}
    </div>
  );
}

type Binding = [value: string, setValue: (value: string) => void];

export function Filter({ label, bind: [value, setValue] }: { label: string; bind: Binding }): JSX.Element {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => setValue(event.currentTarget.value)}
    />
  );
}

interface SelectProps {
  label: string;
  bind: Binding;
  options: [value: string, title: string][];
  isLabelled?: boolean;
}

export function Select({ label, bind: [value, setValue], options, isLabelled }: SelectProps): JSX.Element {
  const id = useId();
  return (
    <span class="select">
      <label for={id} class={isLabelled ? "" : "unseen"}>
        {label}
      </label>
      <select id={id} value={value} onChange={(event) => setValue(event.currentTarget.value)}>
        {options.map(([option, title]) => (
          <option value={option}>{title}</option>
        ))}
      </select>
    </span>
  );
}

const PERIODS: [string, string][] = [
  ["1", "Last hour"],
  ["24", "Last day"],
  ["168", "Last week"],
  ["8760", "Last year"],
];

/** The address may hold any text. */
export const readHours = ([hours]: Binding): number => Number(PERIODS.find(([known]) => known === hours)?.[0] ?? 24);

export function Period({ bind }: { bind: Binding }): JSX.Element {
  return <Select label="Period" bind={bind} options={PERIODS} />;
}
