import { useEffect, useEffectEvent, useId, useState } from "react";
import { useDebounced } from "@/lib/hooks";
import { Options } from "./Form";

interface Props {
  label: string;
  value: string;
  suggestions?: string[];
  onChange: (value: string) => void;
}

/** A text filter that applies when the user pauses, and follows changes of the URL. */
export function TextFilter({ label, value, suggestions, onChange }: Props) {
  const list = useId();
  const [draft, setDraft] = useState(value);
  const [applied, setApplied] = useState(value);
  const settled = useDebounced(draft.trim(), 250);
  if (value !== applied) {
    setApplied(value);
    if (value !== settled) setDraft(value);
  }
  const apply = useEffectEvent((text: string) => {
    if (text !== value) onChange(text);
  });
  useEffect(() => apply(settled), [settled]);
  return (
    <>
      <input
        type="search"
        aria-label={label}
        placeholder={label}
        list={suggestions && list}
        value={draft}
        autoCapitalize="off"
        onChange={(event) => setDraft(event.target.value)}
      />
      {suggestions && (
        <datalist id={list}>
          <Options options={suggestions} />
        </datalist>
      )}
    </>
  );
}
