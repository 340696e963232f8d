import type { UsageFigures } from "@proto/usage_pb";
import { duration } from "@/lib/format";

export const unknown = "–";

export function optional(value: number | undefined, format: (n: number) => string): string {
  return value === undefined ? unknown : format(value);
}

export const amount = (n: number) => (n > 0 && n < 0.01 ? "<0.01" : n.toLocaleString("en", { maximumFractionDigits: n < 1 ? 2 : 1 }));
export const hours = (seconds: number) => amount(seconds / 3600);
export const percent = (share: number) => `${amount(100 * share)}%`;

/** An estimated saving can be negative. */
export const saving = (seconds: number) => (seconds < 0 ? `−${duration(-seconds)}` : duration(seconds));

export function percentiles(median: number | undefined, high = 0): string {
  return optional(median, (n) => `${duration(n)} / ${duration(high)}`);
}

export function unusedMemory({ memoryReservedGibHours: reserved, memoryUnusedGibHours: unused = 0 }: UsageFigures): string {
  return reserved ? percent(unused / reserved) : unknown;
}
