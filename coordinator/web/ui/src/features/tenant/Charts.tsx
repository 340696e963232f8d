import { timestampDate } from "@bufbuild/protobuf/wkt";
import type { GetRunStatsResponse, RunStats } from "@proto/views_pb";
import { Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { count, duration } from "@/lib/format";

const dayFormat = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric" });
const dayOf = (stats: RunStats | undefined) => (stats?.start ? dayFormat.format(timestampDate(stats.start)) : "");

interface Series {
  name: string;
  className: string;
  value: (day: RunStats) => number;
}

const results: Series[] = [
  { name: "Passed", className: "tone-success", value: (day) => day.passed },
  { name: "Failed", className: "tone-danger", value: (day) => day.failed },
];
const durations: Series[] = [
  { name: "Median", className: "tone-active", value: (day) => day.medianSeconds },
  { name: "95th percentile", className: "tone-active faint", value: (day) => day.p95Seconds - day.medianSeconds },
];

export function Charts({ stats, days, onDays }: { stats: GetRunStatsResponse; days: number; onDays: (days: string) => void }) {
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
          <select aria-label="Period" value={days} onChange={(event) => onDays(event.target.value)}>
            <Options options={[7, 14, 30, 90].map((n) => [String(n), `${n} days`])} />
          </select>
        </div>
        <Bars
          days={stats.days}
          series={results}
          scale={(n) => count(n, "run")}
          describe={(day) => `${day.passed} passed, ${day.failed} failed`}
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
          days={stats.days}
          series={durations}
          scale={duration}
          describe={(day) => `median ${duration(day.medianSeconds)}, 95th percentile ${duration(day.p95Seconds)}`}
        />
      </Card>
    </div>
  );
}

/** Stacked bars, one for each day. */
function Bars({
  days,
  series,
  scale,
  describe,
}: {
  days: RunStats[];
  series: Series[];
  scale: (n: number) => string;
  describe: (day: RunStats) => string;
}) {
  const sum = (day: RunStats) => series.reduce((total, { value }) => total + value(day), 0);
  const max = Math.max(...days.map(sum));
  return (
    <figure className="chart">
      <small>{max > 0 ? scale(max) : "No finished runs in this period"}</small>
      <div className="chart-bars">
        {days.map((day) => {
          const label = `${dayOf(day)}: ${sum(day) > 0 ? describe(day) : "no runs"}`;
          return (
            <div key={dayOf(day)} role="img" aria-label={label} title={label}>
              {series.map(
                ({ name, className, value }) =>
                  value(day) > 0 && <div key={name} className={className} style={{ height: `${(100 * value(day)) / max}%` }} />,
              )}
            </div>
          );
        })}
      </div>
      <figcaption>
        <small>{dayOf(days[0])}</small>
        <small className="chart-legend">
          {series.map(({ name, className }) => (
            <span key={name} className="inline">
              <i className={className} />
              {name}
            </span>
          ))}
        </small>
        <small>{dayOf(days.at(-1))}</small>
      </figcaption>
    </figure>
  );
}
