import { timestampDate } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { ChartColumn } from "lucide-react";
import type { ReactNode } from "react";
import { type DeliveryPeriod, type Pipeline, PromotionService } from "@proto/promotions_pb";
import { Bars } from "@/components/Bars";
import { type Option, Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { count, duration } from "@/lib/format";
import { useFilters } from "@/lib/hooks";

/** The days of a range, and of each of its bars. */
const ranges = new Map([
  [7, 1],
  [30, 1],
  [91, 7],
  [364, 14],
]);
const rangeNames: Option[] = [
  ["7", "7 days"],
  ["30", "30 days"],
  ["91", "13 weeks"],
  ["364", "52 weeks"],
];

const dayFormat = new Intl.DateTimeFormat(undefined, { month: "short", day: "numeric", timeZone: "UTC" });
const startOf = (period: DeliveryPeriod | undefined) => (period?.start ? dayFormat.format(timestampDate(period.start)) : "");
const percent = (share: number) => `${Math.round(100 * share)}%`;

export function MetricsTab({ pipeline: { service, stages } }: { pipeline: Pipeline }) {
  const [filter, setFilters] = useFilters();
  const days = ranges.has(Number(filter("days"))) ? Number(filter("days")) : 30;
  const environment = filter("environment");
  const query = useQuery(
    PromotionService.method.getDeliveryMetrics,
    { service, environment, days, periodDays: ranges.get(days) },
    { refetchInterval: 15_000, placeholderData: keepPreviousData },
  );
  const counted = query.data?.services[0]?.environments.join(", ");
  return (
    <>
      <div className="page-header">
        <p className="muted">The four DORA metrics{counted && ` of ${counted}`}. Days are in UTC.</p>
        <div className="actions">
          <select aria-label="Environment" value={environment} onChange={(event) => setFilters({ environment: event.target.value })}>
            <Options options={[["", "Production"], ...stages.map((stage) => stage.environment)]} />
          </select>
          <select aria-label="Period" value={days} onChange={(event) => setFilters({ days: event.target.value })}>
            <Options options={rangeNames} />
          </select>
        </div>
      </div>
      <Loaded query={query}>
        {({ services: [metrics] }) =>
          metrics?.total && metrics.environments.length > 0 ? (
            <Charts total={metrics.total} periods={metrics.periods} />
          ) : (
            <Card>
              <Empty icon={ChartColumn} title="No production environment">
                <p>This service has no pipeline and does not run in an environment of the production tier. Choose an environment above.</p>
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </>
  );
}

function Charts({ total, periods }: { total: DeliveryPeriod; periods: DeliveryPeriod[] }) {
  const common = { periods, name: startOf };
  const time = (seconds: number | undefined) => (seconds === undefined ? "–" : duration(seconds));
  const [rate, unit] = total.deploymentsPerDay >= 1 ? [total.deploymentsPerDay, "day"] : [7 * total.deploymentsPerDay, "week"];
  return (
    <div className="metrics">
      <Metric title="Deployment frequency" value={String(Number(rate.toPrecision(2)))} note={`per ${unit}, ${total.deployments} in total`}>
        <Bars
          {...common}
          series={[{ name: "Deployments", className: "tone-success", value: (period) => period.deployments }]}
          scale={(n) => count(n, "deployment")}
          describe={(period) => count(period.deployments, "deployment")}
          empty="No deployments in this period"
        />
      </Metric>
      <Metric title="Lead time for changes" value={time(total.leadTimeSeconds)} note="from commit to deployment">
        <Bars
          {...common}
          series={[{ name: "Median", className: "tone-active", value: (period) => period.leadTimeSeconds ?? 0 }]}
          scale={duration}
          describe={({ leadTimeSeconds }) => (leadTimeSeconds === undefined ? "no commits deployed" : duration(leadTimeSeconds))}
          empty="No commits were deployed in this period"
        />
      </Metric>
      <Metric
        title="Change failure rate"
        value={total.changeFailureRate === undefined ? "–" : percent(total.changeFailureRate)}
        note={`${total.failures} of ${count(total.changes, "change")} failed`}
      >
        <Bars
          {...common}
          series={[
            { name: "Failed", className: "tone-danger", value: (period) => period.failures },
            { name: "Other changes", className: "tone-neutral", value: (period) => Math.max(0, period.changes - period.failures) },
          ]}
          scale={(n) => count(n, "change")}
          describe={(period) => `${period.failures} of ${count(period.changes, "change")} failed`}
          empty="No changes in this period"
        />
      </Metric>
      <Metric title="Time to restore" value={time(total.recoverySeconds)} note="from a failure to recovery">
        <Bars
          {...common}
          series={[{ name: "Median", className: "tone-warning", value: (period) => period.recoverySeconds ?? 0 }]}
          scale={duration}
          describe={({ recoverySeconds }) => (recoverySeconds === undefined ? "no recovery" : duration(recoverySeconds))}
          empty="No recoveries in this period"
        />
      </Metric>
    </div>
  );
}

function Metric({ title, value, note, children }: { title: string; value: string; note: string; children: ReactNode }) {
  return (
    <section className="card card-body" aria-label={title}>
      <div className="chart-header">
        <h2>{title}</h2>
        <p>
          <strong>{value}</strong> {note}
        </p>
      </div>
      {children}
    </section>
  );
}
