import type { Span } from "./ansi";

export interface Piece extends Span {
  href?: string;
}

// Spaces, quotes and anything outside printable ASCII end a URL, so that its text cannot disguise its target.
const url = /\bhttps?:\/\/[\w[][!#-&(-;=?-[\]_a-z~]*/g;
const openers: Record<string, string> = { ")": "(", "]": "[" };
const maxLength = 2048;

/** Removes the punctuation of the sentence around a URL. */
function trimmed(text: string): string {
  for (let last = text.slice(-1); ; last = text.slice(-1)) {
    const opener = openers[last];
    if (opener ? text.split(opener).length >= text.split(last).length : !".,:;!?*".includes(last)) return text;
    text = text.slice(0, -1);
  }
}

/** Splits the spans of a line where its http and https URLs start and end. A URL may change colour. */
export function withLinks(spans: Span[]): Piece[] {
  const line = spans.map(({ text }) => text).join("");
  const links = [...line.matchAll(url)]
    .filter(([text]) => text.length <= maxLength)
    .map((match) => ({ from: match.index, href: trimmed(match[0]) }))
    .filter(({ href }) => URL.canParse(href));
  const pieces: Piece[] = [];
  let [at, next] = [0, 0];
  for (const { text, style } of spans) {
    for (const end = at + text.length; at < end;) {
      const link = links[next];
      const href = link && at >= link.from ? link.href : undefined;
      const boundary = link ? link.from + (href?.length ?? 0) : end;
      pieces.push({ text: line.slice(at, Math.min(boundary, end)), style, href });
      if (href && boundary <= end) next++;
      at = Math.min(boundary, end);
    }
  }
  return pieces;
}
