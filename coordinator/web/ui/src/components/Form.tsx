import { type ComponentProps, type ReactNode, useId, useState } from "react";
import { errorText } from "@/api/client";
import { Button } from "./Button";
import { Callout, WithCode } from "./Status";

/** Returns the value of a named control; "" if it is missing or unchecked. */
export type Values = (name: string) => string;

export interface FormProps {
  submit: string;
  danger?: boolean;
  disabled?: boolean;
  onSubmit: (values: Values) => Promise<unknown>;
  onCancel?: () => void;
  children?: ReactNode;
}

/** On a phone, the error of a long form would appear below the screen. */
const reveal = (element: HTMLElement | null) => {
  element?.scrollIntoView({ block: "center" });
};

/** A form that keeps its input and shows the server's error when the submission fails. */
export function Form({ submit, danger, disabled, onSubmit, onCancel, children }: FormProps) {
  const [busy, setBusy] = useState(false);
  const [error, setError] = useState<unknown>();
  const send = (event: React.SubmitEvent<HTMLFormElement>) => {
    event.preventDefault();
    const data = new FormData(event.currentTarget);
    const values = (name: string) => {
      const value = data.get(name);
      return typeof value === "string" ? value : "";
    };
    setBusy(true);
    setError(undefined);
    onSubmit(values)
      .catch(setError)
      .finally(() => setBusy(false));
  };
  return (
    <form className="form" onSubmit={send}>
      {children}
      {error !== undefined && (
        <Callout tone="danger" role="alert">
          <span ref={reveal} className="pre-wrap">
            <WithCode text={errorText(error)} />
          </span>
        </Callout>
      )}
      <div className="form-actions">
        {onCancel && <Button onClick={onCancel}>Go back</Button>}
        <Button type="submit" variant={danger ? "danger" : "primary"} busy={busy} disabled={disabled}>
          {submit}
        </Button>
      </div>
    </form>
  );
}

interface Labelled {
  label: string;
  hint?: ReactNode;
}

function Field({ label, hint, children }: Labelled & { children: (ids: { id: string; "aria-describedby"?: string }) => ReactNode }) {
  const id = useId();
  return (
    <div className="field">
      <label htmlFor={id}>{label}</label>
      {children({ id, "aria-describedby": hint ? `${id}-hint` : undefined })}
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}

export function Input({ label, hint, ...props }: Labelled & ComponentProps<"input">) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => <input autoComplete="off" autoCapitalize="off" spellCheck={false} {...ids} {...props} />}
    </Field>
  );
}

export function TextArea({ label, hint, ...props }: Labelled & ComponentProps<"textarea">) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => <textarea autoComplete="off" autoCapitalize="off" spellCheck={false} {...ids} {...props} />}
    </Field>
  );
}

/** A value, or a value and its text. */
export type Option = string | [value: string, text: string];

export function Options({ options }: { options: Option[] }) {
  return options.map((option) => {
    const [value, text] = typeof option === "string" ? [option, option] : option;
    return (
      <option key={value} value={value}>
        {text}
      </option>
    );
  });
}

export function Select({ label, hint, options, ...props }: Labelled & { options: Option[] } & ComponentProps<"select">) {
  return (
    <Field label={label} hint={hint}>
      {(ids) => (
        <select {...ids} {...props}>
          <Options options={options} />
        </select>
      )}
    </Field>
  );
}

export function Checkbox({ label, hint, ...props }: Labelled & ComponentProps<"input">) {
  const id = useId();
  return (
    <div className="field checkbox">
      <input type="checkbox" id={id} aria-describedby={hint ? `${id}-hint` : undefined} {...props} />
      <label htmlFor={id}>{label}</label>
      {hint && <small id={`${id}-hint`}>{hint}</small>}
    </div>
  );
}
