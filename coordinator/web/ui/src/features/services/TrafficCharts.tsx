import { Link } from "wouter";
import type { MetricValues } from "@proto/metrics_pb";
import { paths, type ServiceKey } from "@/lib/paths";
import { figure, latency, percent, show } from "./figures";
import type { Traffic } from "./useTraffic";
import "./traffic.css";

interface Chart {
  title: string;
  tone: string;
  value: (values: MetricValues) => number | undefined;
  format: (n: number) => string;
}

const charts: Chart[] = [
  { title: "Requests", tone: "active", value: (v) => v.requestsPerSecond, format: (n) => `${figure(n)}/s` },
  { title: "Errors", tone: "danger", value: (v) => v.errorRate, format: percent },
  { title: "Latency P95", tone: "active", value: (v) => v.latencyP95Seconds, format: latency },
];

/** Shows the requests, error rate and latency of the last hour, and links to the full charts. */
export function TrafficCharts({ target, traffic }: { target: ServiceKey; traffic: Traffic | undefined }) {
  if (!traffic) return null;
  return (
    <Link className="traffic" href={paths.environment(target, "monitoring")} title="The last hour">
      {charts.map((chart) => (
        <span key={chart.title}>
          <small>{chart.title}</small>
          <strong>{show(chart.value(traffic.total), chart.format)}</strong>
          <Sparkline chart={chart} points={traffic.points} />
        </span>
      ))}
      <small className="traffic-period">Last hour</small>
    </Link>
  );
}

function Sparkline({ chart: { title, tone, value, format }, points }: { chart: Chart; points: Traffic["points"] }) {
  const max = Math.max(0, ...points.map(({ values }) => value(values) ?? 0));
  const bar = ({ start, end, values }: Traffic["points"][number]) => {
    const height = max > 0 ? (value(values) ?? 0) / max : 0;
    return `M${start.toFixed(4)} 1v${(-height).toFixed(3)}H${end.toFixed(4)}V1z`;
  };
  return (
    <svg className={`tone-${tone}`} viewBox="0 0 1 1" preserveAspectRatio="none" role="img" aria-label={`${title}, at most ${format(max)}`}>
      <path d={points.map(bar).join("")} />
    </svg>
  );
}
