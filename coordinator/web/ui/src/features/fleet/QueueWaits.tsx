import { timestampDate } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { DashboardService, type QueueWaits as Period } from "@proto/views_pb";
import { Bars, type Series } from "@/components/Bars";
import { Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { count, duration } from "@/lib/format";
import { useFilters } from "@/lib/hooks";

const spans = [1, 6, 24];
const clock = new Intl.DateTimeFormat(undefined, { hour: "2-digit", minute: "2-digit" });
const series: Series<Period>[] = [
  { name: "Median", className: "tone-active", value: (period) => period.medianSeconds },
  { name: "Longest", className: "tone-active faint", value: (period) => period.longestSeconds - period.medianSeconds },
];

const demand: Series<Period>[] = [
  { name: "Running", className: "tone-active", value: (period) => period.runningSteps },
  { name: "Waiting", className: "tone-warning", value: (period) => period.waitingSteps },
];

function describeLoad({ runningSteps, waitingSteps, slots }: Period): string {
  const mean = (n: number) => Number(n.toFixed(1));
  return `${mean(runningSteps)} running and ${mean(waitingSteps)} waiting on average, with ${count(mean(slots), "slot")}`;
}

function describe({ attempts, medianSeconds, longestSeconds }: Period): string {
  if (attempts === 0) return "no steps";
  return `${count(attempts, "step")}, median ${duration(medianSeconds)}, longest ${duration(longestSeconds)}`;
}

/** Charts the agents' slots against the steps that wanted one, and how long those waited. */
export function QueueWaits() {
  const [filter, setFilters] = useFilters();
  const hours = spans.find((n) => String(n) === filter("hours")) ?? 1;
  const query = useQuery(
    DashboardService.method.listQueue,
    { limit: 1, waitHours: hours },
    { refetchInterval: 15_000, placeholderData: keepPreviousData },
  );
  const steps = query.data?.waits.reduce((sum, { attempts }) => sum + attempts, 0) ?? 0;
  const periods = query.data?.waits ?? [];
  const name = (period: Period | undefined) => (period?.start ? clock.format(timestampDate(period.start)) : "");
  const offered = periods.reduce((sum, { slots }) => sum + slots, 0);
  const used = periods.reduce((sum, { runningSteps }) => sum + runningSteps, 0);
  return (
    <div className="grid">
      <Card padded>
        <div className="chart-header">
          <h2>Capacity and demand</h2>
          <p>
            <strong>{offered > 0 ? `${Math.round((100 * used) / offered)}%` : "–"}</strong> of slots were in use
          </p>
          <select aria-label="Period" value={hours} onChange={(event) => setFilters({ hours: event.target.value })}>
            <Options options={spans.map((n) => [String(n), count(n, "hour")])} />
          </select>
        </div>
        <Loaded query={query}>
          {({ waits }) => (
            <Bars
              periods={waits}
              series={demand}
              limit={{ name: "Slots", value: ({ slots }) => slots }}
              name={name}
              scale={(n) => count(Math.round(n), "step")}
              describe={describeLoad}
              empty="No agent and no step in this period"
            />
          )}
        </Loaded>
      </Card>
      <Card padded>
        <div className="chart-header">
          <h2>Waits for an agent</h2>
          <p>
            <strong>{steps > 0 ? duration(Math.max(...periods.map(({ longestSeconds }) => longestSeconds))) : "–"}</strong> at most, for{" "}
            {count(steps, "step")} of runs that are not archived yet
          </p>
        </div>
        {query.data && (
          <Bars periods={periods} series={series} name={name} scale={duration} describe={describe} empty="No step waited in this period" />
        )}
      </Card>
    </div>
  );
}
