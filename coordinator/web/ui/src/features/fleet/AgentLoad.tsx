import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";
import { useEffect, useRef, useState } from "react";
import { FleetService, type GetAgentUsageResponse } from "@proto/fleet_pb";
import type { Agent } from "@proto/types_pb";
import { errorText, transport } from "@/api/client";
import { Meter } from "@/components/Status";
import { bytes } from "@/lib/format";

const client = createClient(FleetService, transport);

/** Limits the concurrent measurements: over HTTP/1.1, hung agents would take all six connections. */
const lanes: Promise<unknown>[] = [Promise.resolve(), Promise.resolve()];

function measure(agent: string, signal: AbortSignal): Promise<GetAgentUsageResponse> {
  const result = Promise.allSettled([lanes.shift() ?? Promise.resolve()]).then(() => client.getAgentUsage({ agent }, { signal }));
  lanes.push(result);
  return result;
}

export const cores = (n: number) => String(Math.round(n * 100) / 100);

const resources = {
  cpu: { name: "CPUs", format: cores, used: "cpusUsed", total: "cpus" },
  memory: { name: "Memory", format: bytes, used: "memoryUsed", total: "memory" },
} as const;

/** Shows an agent's real use of a resource, and its reservations. Only agents on the screen are measured. */
export function AgentLoad({ agent, resource }: { agent: Agent; resource: keyof typeof resources }) {
  const cell = useRef<HTMLDivElement>(null);
  const [visible, setVisible] = useState(false);
  useEffect(() => {
    const observer = new IntersectionObserver((entries) => setVisible(entries.at(-1)?.isIntersecting ?? false));
    if (cell.current) observer.observe(cell.current);
    return () => observer.disconnect();
  }, []);
  const { data, error } = useQuery({
    queryKey: ["agent load", agent.id],
    queryFn: ({ signal }) => measure(agent.id, signal),
    enabled: visible,
    refetchInterval: 10_000,
  });
  const usage = error ? undefined : data?.usage;
  const problem = error ? errorText(error) : data?.problem;
  const { name, format, used, total } = resources[resource];
  return (
    <div ref={cell} className="lines">
      {usage ? (
        <Meter label={`${name} in use`} used={usage[used]} limit={usage[total]} text={`${format(usage[used])} in use`} />
      ) : (
        <span className="muted" title={problem}>
          {problem ? "Use unknown" : "Measuring…"}
        </span>
      )}
      <small>
        {format(agent.used?.[resource] ?? 0)} of {format(agent.capacity?.[resource] ?? 0)} reserved
      </small>
    </div>
  );
}
