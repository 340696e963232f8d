/** A collapsed group: its header stays visible, and the lines after it up to `last` are hidden. Lines count from 0. */
export interface Fold {
  header: number;
  last: number;
}

/** Matches the lines that open and close a group. The server evaluates it too, so it must be valid RE2. */
export const groupMarker = /^(?:::|##\[)(end)?group(?:::|\])/;

/** Pairs markers into groups. Groups do not nest, and one that is never closed is left out. */
export function groupsOf(markers: { line: number; text: string }[]): Fold[] {
  const closes = (text: string) => groupMarker.exec(text)?.[1] !== undefined;
  return markers.flatMap((marker, i) => {
    const next = markers[i + 1];
    return next && !closes(marker.text) ? [{ header: marker.line, last: closes(next.text) ? next.line : next.line - 1 }] : [];
  });
}

export function hides(fold: Fold, line: number): boolean {
  return line > fold.header && line <= fold.last;
}

/** Returns the display row of a line, or of the header that hides it. Folds are sorted. */
export function rowOf(folds: Fold[], line: number): number {
  let row = line;
  for (const fold of folds) {
    if (fold.header >= line) break;
    row -= Math.min(fold.last, line) - fold.header;
  }
  return row;
}

/** Returns the line that a display row shows. Folds are sorted. */
export function lineAt(folds: Fold[], row: number): number {
  let line = row;
  for (const fold of folds) {
    if (fold.header >= line) break;
    line += fold.last - fold.header;
  }
  return line;
}
