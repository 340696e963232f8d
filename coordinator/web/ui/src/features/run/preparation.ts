import type { PreparationPart } from "@proto/types_pb";
import { bytes, duration } from "@/lib/format";

export function partName({ kind, name }: PreparationPart): string {
  return name ? `${kind} ${name}` : kind;
}

export function partCost({ seconds, downloadedBytes }: PreparationPart): string {
  return `${duration(seconds)}, ${downloadedBytes > 0 ? bytes(downloadedBytes) : "nothing"} downloaded`;
}

/** Reports whether a part is worth a row of the timeline. */
export function isNotable(part: PreparationPart): boolean {
  return part.seconds >= 1 || part.downloadedBytes >= 1 << 20;
}
