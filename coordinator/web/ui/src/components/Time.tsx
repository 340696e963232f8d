import { type Timestamp, timestampDate } from "@bufbuild/protobuf/wkt";
import { duration, elapsed, type Interval, relative } from "@/lib/format";
import { useNow } from "@/lib/hooks";

const exact = new Intl.DateTimeFormat(undefined, { dateStyle: "medium", timeStyle: "medium" });

/** Shows a time relative to now, with the exact time as its tooltip. */
export function Ago({ at }: { at: Timestamp | undefined }) {
  const now = useNow(30_000);
  if (!at) return null;
  const date = timestampDate(at);
  return (
    <time dateTime={date.toISOString()} title={exact.format(date)}>
      {relative(date.getTime(), now)}
    </time>
  );
}

export function ExactTime({ at }: { at: Timestamp | undefined }) {
  if (!at) return null;
  const date = timestampDate(at);
  return <time dateTime={date.toISOString()}>{exact.format(date)}</time>;
}

/** Shows the length of an interval, and counts while it is open. */
export function Elapsed({ of }: { of: Interval }) {
  const seconds = elapsed(of, useNow(of.startedAt && !of.finishedAt ? 1000 : 0));
  return seconds === undefined ? null : <span className="numeric">{duration(seconds)}</span>;
}
