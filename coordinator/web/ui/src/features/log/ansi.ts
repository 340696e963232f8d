/** A colour is an index into the 16-colour palette of log.css, or a CSS colour. */
export type Colour = number | string;

export interface Style {
  foreground?: Colour;
  background?: Colour;
  bold?: boolean;
  dim?: boolean;
  italic?: boolean;
  underline?: boolean;
  inverse?: boolean;
}

export interface Span {
  text: string;
  style: Style;
}

export const plain: Style = {};

// CSI sequences (capturing parameters and final byte), OSC strings, other escapes, and control characters except tab.
// eslint-disable-next-line no-control-regex
const control = /\x1b(?:\[([0-?]*)[ -/]*([@-~])|\][^\x07\x1b]*(?:\x07|\x1b\\)?|[ -/]*[0-~])|[\x00-\x08\x0a-\x1f\x7f]/g;

/**
 * Splits a line into styled spans and returns the style in effect at its end. Only colours
 * and text attributes are interpreted; every other escape sequence is dropped. Text after a
 * carriage return replaces the line, so a progress bar shows its last state.
 */
export function parseAnsi(line: string, initial = plain): { spans: Span[]; style: Style } {
  let spans: Span[] = [];
  let style = initial;
  let overwrite = false;
  let from = 0;
  const addText = (end: number) => {
    if (end === from) return;
    if (overwrite) spans = [];
    overwrite = false;
    spans.push({ text: line.slice(from, end), style });
  };
  for (const match of line.matchAll(control)) {
    addText(match.index);
    from = match.index + match[0].length;
    const [sequence, parameters = "", final] = match;
    if (final === "m" && /^[\d;:]*$/.test(parameters)) style = applySgr(style, parameters);
    else if (sequence === "\r" || (final === "G" && Number(parameters) <= 1)) overwrite = true;
  }
  addText(line.length);
  return { spans, style };
}

const attributes: Record<number, Style> = {
  1: { bold: true },
  2: { dim: true },
  3: { italic: true },
  4: { underline: true },
  7: { inverse: true },
  22: { bold: false, dim: false },
  23: { italic: false },
  24: { underline: false },
  27: { inverse: false },
  39: { foreground: undefined },
  49: { background: undefined },
};

function applySgr(before: Style, parameters: string): Style {
  let style = before;
  const rest = parameters.split(";");
  for (let parameter = rest.shift(); parameter !== undefined; parameter = rest.shift()) {
    const [first, ...subparameters] = parameter.split(":");
    const code = Number(first);
    if (code === 0) style = plain;
    else if (code === 38 || code === 48 || code === 58) {
      const colour = extendedColour(subparameters.length > 0 ? subparameters : rest.splice(0, rest[0] === "5" ? 2 : 4));
      if (code !== 58) style = { ...style, [code === 38 ? "foreground" : "background"]: colour };
    } else if (code >= 30 && code <= 37) style = { ...style, foreground: code - 30 };
    else if (code >= 90 && code <= 97) style = { ...style, foreground: code - 82 };
    else if (code >= 40 && code <= 47) style = { ...style, background: code - 40 };
    else if (code >= 100 && code <= 107) style = { ...style, background: code - 92 };
    else style = { ...style, ...attributes[code] };
  }
  return style;
}

/** Reads 5;INDEX or 2;R;G;B. */
function extendedColour(parameters: string[]): Colour | undefined {
  const [mode, ...values] = parameters.map((text) => Math.min(Number(text), 255));
  const rgb = (channels: number[]) => `rgb(${channels.join(" ")})`;
  if (mode === 2 && values.length >= 3) return rgb(values.slice(-3));
  const index = values[0];
  if (mode !== 5 || index === undefined) return undefined;
  if (index < 16) return index;
  if (index >= 232) return rgb(Array<number>(3).fill(8 + (index - 232) * 10));
  return rgb([36, 6, 1].map((place) => Math.floor((index - 16) / place) % 6).map((level) => (level === 0 ? 0 : 55 + level * 40)));
}
