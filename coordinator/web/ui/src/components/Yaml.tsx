import { CopyButton } from "./Button";

/** Above this size the text is not highlighted, which would take one element per line. */
const maxHighlighted = 100_000;

export function Yaml({ text, label }: { text: string; label: string }) {
  const parts = text.length > maxHighlighted ? [text] : text.split(/(?<=^[ -]*)([\w.]+:)(?=\s)/m);
  return (
    <div className="code">
      <CopyButton text={text} label={`Copy ${label}`} />
      <pre>
        {parts.map((part, i) =>
          i % 2 === 1 ? (
            <span key={i} className="code-key">
              {part}
            </span>
          ) : (
            part
          ),
        )}
      </pre>
    </div>
  );
}
