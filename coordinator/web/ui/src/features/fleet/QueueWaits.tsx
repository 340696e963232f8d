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

function describe({ attempts, medianSeconds, longestSeconds }: Period): string {
  if (attempts === 0) return "no steps";
  return `${count(attempts, "step")}, median ${duration(medianSeconds)}, longest ${duration(longestSeconds)}`;
}

/** Charts how long steps have recently waited for an agent. */
export function QueueWaits() {
  const [filter, setFilters] = useFilters();
  const hours = spans.find((n) => String(n) === filter("hours")) ?? 1;
  const query = useQuery(
    DashboardService.method.listQueue,
    { limit: 1, waitHours: hours },
    { refetchInterval: 15_000, placeholderData: keepPreviousData },
  );
  const steps = query.data?.waits.reduce((sum, { attempts }) => sum + attempts, 0) ?? 0;
  return (
    <Card padded>
      <div className="chart-header">
        <h2>Waits for an agent</h2>
        <p>{count(steps, "step")} of runs that are not archived yet</p>
        <select aria-label="Period" value={hours} onChange={(event) => setFilters({ hours: event.target.value })}>
          <Options options={spans.map((n) => [String(n), count(n, "hour")])} />
        </select>
      </div>
      <Loaded query={query}>
        {({ waits }) => (
          <Bars
            periods={waits}
            series={series}
            name={(period) => (period?.start ? clock.format(timestampDate(period.start)) : "")}
            scale={duration}
            describe={describe}
            empty="No step waited in this period"
          />
        )}
      </Loaded>
    </Card>
  );
}
