import type { Place } from "./graph";

/** The usual size of a node. */
export const node = { width: 196, height: 52 };
export const gap = { x: 52, y: 20 };

interface Size {
  width: number;
  height: number;
}

/** The width of a node without its name. */
const frame = 56;
const lineHeight = 18;

/** Returns the size of nodes in which a name of that many pixels fits. Wrapping at words may take one more line. */
export function nodeSize(nameWidth: number, maxWidth: number): Size {
  const width = Math.min(Math.max(node.width, Math.ceil(nameWidth) + frame), maxWidth);
  const lines = Math.ceil(nameWidth / (width - frame));
  return { width, height: node.height + (lines > 1 ? lines * lineHeight : 0) };
}

export const pitchOf = ({ width, height }: Size) => ({ x: width + gap.x, y: height + gap.y });
export const pitch = pitchOf(node);

/** An edge that skips columns never passes behind a node: it runs between two rows if its own is taken. */
export function edge(from: Place, to: Place, taken: Set<string>, size: Size = node): string {
  const pitch = pitchOf(size);
  const curve = (x: number, y1: number, y2: number) => `C${x + gap.x / 2} ${y1} ${x + gap.x / 2} ${y2} ${x + gap.x} ${y2}`;
  const [x1, y1] = [from.column * pitch.x + size.width, from.row * pitch.y + size.height / 2];
  const [x2, y2] = [to.column * pitch.x - gap.x, to.row * pitch.y + size.height / 2];
  let free = true;
  for (let column = from.column + 1; free && column < to.column; column++) free = !taken.has(`${column} ${from.row}`);
  if (free) return `M${x1} ${y1}H${x2}${curve(x2, y1, y2)}`;
  const lane = y1 + (to.row < from.row ? -1 : 1) * (pitch.y / 2);
  return `M${x1} ${y1}${curve(x1, y1, lane)}H${x2}${curve(x2, lane, y2)}`;
}
