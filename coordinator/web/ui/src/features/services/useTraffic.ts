import { timestampMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import type { Service } from "@proto/hosting_pb";
import { type MetricValues, MetricsService } from "@proto/metrics_pb";

const hour = 3600;

export interface Traffic {
  total: MetricValues;
  /** A position runs from 0, an hour ago or at the service's creation, to 1, now. */
  points: { start: number; end: number; values: MetricValues }[];
}

/** Returns the requests that a service has received in the last hour, or undefined if it has had none. */
export function useTraffic(service: Service | undefined): Traffic | undefined {
  const { data } = useQuery(
    MetricsService.method.getServiceMetrics,
    { service: service?.name, environment: service?.environment, sandbox: service?.sandbox, rangeSeconds: hour, points: true },
    { enabled: service?.current !== undefined, refetchInterval: 10_000 },
  );
  const { total, points = [] } = data?.processes.find(({ process }) => !process) ?? {};
  if (!data?.from || !data.to || !total || total.requests === 0) return undefined;
  const [from, to, step] = [timestampMs(data.from), timestampMs(data.to), 1000 * data.stepSeconds];
  const timed = points.flatMap(({ at, values }) => (at && values ? [{ at: timestampMs(at), values }] : []));
  const position = (time: number) => Math.min(Math.max((time - from) / (to - from), 0), 1);
  return {
    total,
    points: timed.map(({ at, values }) => ({ start: position(at), end: position(at + step), values })),
  };
}
