import { timestampDate } from "@bufbuild/protobuf/wkt";
import type { ReactNode } from "react";
import type { GetRunStatsResponse, RunStats } from "@proto/views_pb";
import { Bars, type Series } from "@/components/Bars";
import { type Option, Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { count, duration } from "@/lib/format";
import { useNarrow } from "@/lib/hooks";

const dayFormat = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
const dayOf = (stats: RunStats | undefined) => (stats?.start ? dayFormat.format(timestampDate(stats.start)) : "");

const results: Series<RunStats>[] = [
  { name: "Passed", className: "tone-success", value: (day) => day.passed },
  { name: "Failed", className: "tone-danger", value: (day) => day.failed },
];
const durations: Series<RunStats>[] = [
  { name: "Median", className: "tone-active", value: (day) => day.medianSeconds },
  { name: "95th percentile", className: "tone-active faint", value: (day) => day.p95Seconds - day.medianSeconds },
];

export const periods = [7, 14, 30, 90].map((n): Option => [String(n), `${n} days`]);

export function Charts({ stats, days, onDays }: { stats: GetRunStatsResponse; days: number; onDays: (days: string) => void }) {
  const { passed = 0, failed = 0, medianSeconds = 0, p95Seconds = 0 } = stats.total ?? {};
  const finished = passed + failed;
  // On a phone, the charts would push the runs off the first screen.
  if (useNarrow()) {
    return (
      finished > 0 && (
        <p className="muted">
          {Math.floor((100 * passed) / finished)}% of {count(finished, "run")} passed in {days} days
          {p95Seconds > 0 && `, with a median of ${duration(medianSeconds)}`}.
        </p>
      )
    );
  }
  return (
    <Trends stats={stats}>
      <select aria-label="Period" value={days} onChange={(event) => onDays(event.target.value)}>
        <Options options={periods} />
      </select>
    </Trends>
  );
}

/** Charts the results and the durations of runs by day. Its child is a control beside the first title. */
export function Trends({ stats, children }: { stats: GetRunStatsResponse; children?: ReactNode }) {
  const { passed = 0, failed = 0, medianSeconds = 0, p95Seconds = 0 } = stats.total ?? {};
  const finished = passed + failed;
  return (
    <div className="grid">
      <Card padded>
        <div className="chart-header">
          <h2>Pass rate</h2>
          <p>
            <strong>{finished > 0 ? `${Math.floor((100 * passed) / finished)}%` : "–"}</strong> of {count(finished, "run")}
          </p>
          {children}
        </div>
        <Bars
          periods={stats.days}
          name={dayOf}
          empty="No finished runs in this period"
          series={results}
          scale={(n) => count(n, "run")}
          describe={(day) => (day.passed + day.failed > 0 ? `${day.passed} passed, ${day.failed} failed` : "no runs")}
        />
      </Card>
      <Card padded>
        <div className="chart-header">
          <h2>Duration</h2>
          <p>
            <strong>{p95Seconds > 0 ? duration(medianSeconds) : "–"}</strong> median
            {p95Seconds > 0 && `, ${duration(p95Seconds)} at the 95th percentile`}
          </p>
        </div>
        <Bars
          periods={stats.days}
          name={dayOf}
          empty="No finished runs in this period"
          series={durations}
          scale={duration}
          describe={(day) =>
            day.p95Seconds > 0 ? `median ${duration(day.medianSeconds)}, 95th percentile ${duration(day.p95Seconds)}` : "no runs"
          }
        />
      </Card>
    </div>
  );
}
