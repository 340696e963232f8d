import type { UsageDay, UsageFigures } from "@proto/usage_pb";
import { Bars, type Series } from "@/components/Bars";
import { Card } from "@/components/Layout";
import { count, duration } from "@/lib/format";
import { amount, hours, optional, percent, saving, unusedMemory } from "./figures";

interface Chart {
  title: string;
  headline: (figures: UsageFigures) => string;
  note: (figures: UsageFigures) => string;
  series: Series<UsageFigures>[];
  scale: (n: number) => string;
  empty: string;
}

type Seconds = (figures: UsageFigures) => number | undefined;

function percentileChart(title: string, median: Seconds, high: Seconds): Chart {
  return {
    title,
    headline: (f) => optional(median(f), duration),
    note: (f) => `median, ${optional(high(f), duration)} at the 95th percentile`,
    series: [
      { name: "Median", className: "tone-active", value: (f) => median(f) ?? 0 },
      { name: "95th percentile", className: "tone-active faint", value: (f) => (high(f) ?? 0) - (median(f) ?? 0) },
    ],
    scale: duration,
    empty: "None in this period",
  };
}

const charts: Chart[] = [
  {
    title: "Slot-hours",
    headline: (f) => hours(f.slotSeconds),
    note: (f) => `in ${count(f.attempts, "attempt")}`,
    series: [{ name: "Slot time", className: "tone-active", value: (f) => f.slotSeconds }],
    scale: duration,
    empty: "None in this period",
  },
  percentileChart(
    "Wait",
    (f) => f.waitP50Seconds,
    (f) => f.waitP95Seconds,
  ),
  percentileChart(
    "Duration",
    (f) => f.durationP50Seconds,
    (f) => f.durationP95Seconds,
  ),
  {
    title: "Failure rate",
    headline: (f) => optional(f.failureRate, percent),
    note: (f) => `of ${count(f.passed + f.failed, "attempt")}`,
    series: [
      { name: "Passed", className: "tone-success", value: (f) => f.passed },
      { name: "Failed", className: "tone-danger", value: (f) => f.failed },
    ],
    scale: (n) => count(n, "attempt"),
    empty: "No attempt passed or failed",
  },
  {
    title: "Time saved",
    headline: (f) => duration(f.reuseSavedSeconds),
    note: (f) => (f.cacheSavedSeconds === undefined ? "by reuse" : `by reuse, about ${saving(f.cacheSavedSeconds)} by tool caches`),
    series: [{ name: "Reused results", className: "tone-success", value: (f) => f.reuseSavedSeconds }],
    scale: duration,
    empty: "No result was reused",
  },
  {
    title: "Unused memory",
    headline: unusedMemory,
    note: (f) => `of the reservations of ${count(f.memoryMeasured, "measured attempt")}`,
    series: [
      { name: "Peak", className: "tone-active", value: (f) => (f.memoryReservedGibHours ?? 0) - (f.memoryUnusedGibHours ?? 0) },
      { name: "Unused", className: "tone-warning", value: (f) => f.memoryUnusedGibHours ?? 0 },
    ],
    scale: (n) => `${amount(n)} GiB-hours`,
    empty: "No attempt has a reservation and a measured peak",
  },
];

const dayFormat = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric", timeZone: "UTC" });

export function UsageCharts({ total, days }: { total: UsageFigures; days: UsageDay[] }) {
  const periods = days.flatMap(({ date, figures }) => (figures ? { ...figures, date } : []));
  return (
    <div className="grid">
      {charts.map(({ title, headline, note, ...bars }) => (
        <Card key={title} padded>
          <div className="chart-header">
            <h2>{title}</h2>
            <p>
              <strong>{headline(total)}</strong> {note(total)}
            </p>
          </div>
          <Bars<UsageFigures & { date: string }>
            {...bars}
            periods={periods}
            name={(day) => (day ? dayFormat.format(new Date(day.date)) : "")}
            describe={(day) => (day.attempts > 0 ? `${headline(day)} ${note(day)}` : "no attempts")}
          />
        </Card>
      ))}
    </div>
  );
}
