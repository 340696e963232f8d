import { useLayoutEffect, useRef } from "react";
import type { LogExcerpt } from "@proto/types_pb";

/** Shows the lines that the server has picked as the cause of a failure. `onGoTo` counts lines from 0. */
export function Excerpt({ excerpt, onGoTo }: { excerpt: LogExcerpt; onGoTo: (line: number) => void }) {
  const box = useRef<HTMLElement>(null);
  useLayoutEffect(() => {
    const cause = box.current?.querySelector<HTMLElement>("[aria-current=true]");
    if (box.current && cause) box.current.scrollTop = cause.offsetTop - 28;
  }, [excerpt]);
  return (
    <section ref={box} className="failure-lines" aria-label="Errors in the log">
      {excerpt.lines
        .filter(({ text }) => text)
        .map(({ line, text }) => (
          <button
            key={line}
            type="button"
            className="tone-danger"
            aria-current={line === excerpt.line}
            tabIndex={line === excerpt.line ? 0 : -1}
            onClick={() => onGoTo(line - 1)}
          >
            <span className="failure-number">{line}</span>
            <span className="failure-text">{text}</span>
          </button>
        ))}
    </section>
  );
}
