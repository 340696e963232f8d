import { type Timestamp, timestampMs } from "@bufbuild/protobuf/wkt";

export function duration(seconds: number): string {
  if (seconds < 9.95) return `${Math.max(0, seconds).toFixed(1)}s`;
  const s = Math.round(seconds);
  if (s < 60) return `${s}s`;
  if (s < 3600) return `${Math.floor(s / 60)}m ${s % 60}s`;
  if (s < 86400) return `${Math.floor(s / 3600)}h ${Math.floor((s % 3600) / 60)}m`;
  return `${Math.floor(s / 86400)}d ${Math.floor((s % 86400) / 3600)}h`;
}

export interface Interval {
  startedAt?: Timestamp;
  finishedAt?: Timestamp;
}

/** Returns the length of an interval in seconds; an open one ends now. */
export function elapsed({ startedAt, finishedAt }: Interval, now: number): number | undefined {
  return startedAt && ((finishedAt ? timestampMs(finishedAt) : now) - timestampMs(startedAt)) / 1000;
}

export function relative(ms: number, now: number): string {
  const seconds = Math.abs(now - ms) / 1000;
  if (seconds < 60) return "just now";
  const [unit, name] = seconds < 3600 ? [60, "minute"] : seconds < 86400 ? [3600, "hour"] : [86400, "day"];
  const text = count(Math.round(seconds / unit), name);
  return ms < now ? `${text} ago` : `in ${text}`;
}

export function bytes(size: number): string {
  const units = ["B", "KiB", "MiB", "GiB", "TiB"];
  const power = Math.min(Math.floor(Math.log2(Math.max(size, 1)) / 10), units.length - 1);
  const value = size / 1024 ** power;
  return `${Number(value.toFixed(value < 10 ? 1 : 0))} ${units[power] ?? ""}`;
}

export function count(n: number, noun: string, plural = `${noun}s`): string {
  return `${n.toLocaleString("en")} ${n === 1 ? noun : plural}`;
}

/** Turns a state or code such as timed_out into "Timed out". */
export function words(code: string): string {
  return sentence(code.replaceAll("_", " "));
}

export function sentence(text: string): string {
  // The name of a pull request keeps its case.
  if (/^[\w.-]+\/[\w.-]+#\d/.test(text)) return text;
  return text.charAt(0).toUpperCase() + text.slice(1);
}

/** Removes the kind from an actor such as user:ada. */
export function actorName(actor: string): string {
  return actor.slice(actor.indexOf(":") + 1);
}

/** The end of a run ID is its random part, and the CLI accepts it in place of the ID. */
export function shortId(id: string): string {
  return id.slice(-8);
}

/** Shortens the digest in an image reference. */
export function shortImage(image: string): string {
  return image.replace(/(sha256:[0-9a-f]{12})[0-9a-f]+$/, "$1");
}

/** Returns the number of a release such as r12, or 0 without one. */
export function releaseNumber(release: string | undefined): number {
  return Number(release?.slice(1)) || 0;
}

/** Quotes a word for a POSIX shell. */
export function shellWord(word: string): string {
  return /^[\w@%+=:,./-]+$/.test(word) ? word : `'${word.replaceAll("'", `'\\''`)}'`;
}
