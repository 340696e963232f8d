import { ChevronDown, ChevronUp, Regex, Search } from "lucide-react";
import { useEffect, useEffectEvent, useRef, useState } from "react";
import { errorText } from "@/api/client";
import { Button } from "@/components/Button";
import { useDebounced, useShortcut } from "@/lib/hooks";
import { maxMatches, useScan } from "./search";
import type { LogRef } from "./source";

export interface Found {
  line: number | undefined;
  /** Lowercase text to highlight; empty for a regular expression. */
  highlight: string;
}

interface Props {
  log: LogRef;
  total: number;
  onFound: (found: Found) => void;
  onGoTo: (line: number) => void;
}

/** Searches the complete log on the server. A query such as ":120" goes to that line. */
export function SearchBox({ log, total, onFound, onGoTo }: Props) {
  const input = useRef<HTMLInputElement>(null);
  const [text, setText] = useState("");
  const [regex, setRegex] = useState(false);
  const [current, setCurrent] = useState(0);
  const lineNumber = /^:(\d+)$/.exec(text)?.[1];
  const query = useDebounced(lineNumber ? "" : text, 250);
  const result = useScan(log, { query, regex }, total);
  const matches = result?.matches ?? [];
  const line = matches[current]?.line;
  const highlight = regex ? "" : query.toLowerCase();

  const report = useEffectEvent(onFound);
  useEffect(() => report({ line, highlight }), [line, highlight]);
  useShortcut("/", () => input.current?.select());

  const move = (by: number) => {
    if (matches.length === 1) onFound({ line, highlight });
    else if (matches.length > 1) setCurrent((current + by + matches.length) % matches.length);
  };
  const onKeyDown = (event: React.KeyboardEvent) => {
    if (event.key === "Escape") input.current?.blur();
    if (event.key !== "Enter") return;
    if (lineNumber) onGoTo(Math.max(0, Math.min(Number(lineNumber), total) - 1));
    else move(event.shiftKey ? -1 : 1);
  };

  let status = "";
  if (result?.error) status = errorText(result.error);
  else if (result) {
    const found = matches.length > 0 ? `${current + 1} of ${matches.length}${matches.length === maxMatches ? "+" : ""}` : "No matches";
    status = result.done
      ? found
      : `${matches.length > 0 ? `${found}, searching` : "Searching"} ${Math.min(99, Math.floor((100 * result.scanned) / Math.max(total, 1)))}%`;
  }
  return (
    <div className="log-search" role="search">
      <Search size={14} />
      <input
        ref={input}
        aria-label="Search the log"
        placeholder="Search, or :line"
        value={text}
        spellCheck={false}
        autoCapitalize="off"
        onKeyDown={onKeyDown}
        onChange={(event) => {
          setText(event.target.value);
          setCurrent(0);
        }}
      />
      <Button
        variant="quiet"
        icon={Regex}
        label="Regular expression"
        aria-pressed={regex}
        onClick={() => {
          setRegex(!regex);
          setCurrent(0);
        }}
      />
      {matches.length > 0 && (
        <>
          <Button variant="quiet" icon={ChevronUp} label="Previous match" onClick={() => move(-1)} />
          <Button variant="quiet" icon={ChevronDown} label="Next match" onClick={() => move(1)} />
        </>
      )}
      <span className="muted truncate" role="status" title={status}>
        {status}
      </span>
    </div>
  );
}
