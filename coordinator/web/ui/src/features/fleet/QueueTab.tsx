import { useQuery } from "@connectrpc/connect-query";
import { CircleCheck } from "lucide-react";
import { Link } from "wouter";
import { AdminService } from "@proto/api_pb";
import { DashboardService, type QueuedStep } from "@proto/views_pb";
import { live } from "@/api/client";
import { Card, Stat } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Elapsed } from "@/components/Time";
import { bytes, count, sentence, shortId, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { QueueWaits } from "./QueueWaits";

/** These reasons pass without an operator's help. */
const ordinary = ["fair_share", "agents_full", "backoff", "host_starting"];

export function QueueTab() {
  const queue = useQuery(DashboardService.method.listQueue, {}, live);
  const agents = useQuery(AdminService.method.listAgents, {}, live).data?.agents ?? [];
  const ready = agents.filter(({ state }) => state === "ready");
  const running = agents.reduce((sum, agent) => sum + agent.running, 0);
  return (
    <Loaded query={queue}>
      {({ steps, total, reasons }) => (
        <>
          <div className="stats">
            <Stat label="Queued steps" value={total.toLocaleString("en")} />
            <Stat label="Longest wait" value={steps[0] ? <Elapsed of={{ startedAt: steps[0].queuedAt }} /> : "–"} />
            <Stat label="Running steps" value={running.toLocaleString("en")} />
            <Stat label="Ready agents" value={`${ready.length} of ${agents.length}`} />
          </div>
          <QueueWaits />
          <Card
            title="Queue"
            lead={total > steps.length ? `The ${steps.length} oldest of ${count(total, "step")}.` : "Oldest first."}
            actions={Object.entries(reasons)
              .sort()
              .map(([code, n]) => (
                <Badge key={code} tone={ordinary.includes(code) ? "neutral" : "warning"}>
                  {words(code)}: {n}
                </Badge>
              ))}
          >
            {total === 0 ? (
              <Empty icon={CircleCheck} title="The queue is empty">
                <p>A step that waits for an agent appears here with the reason.</p>
              </Empty>
            ) : (
              <Table
                rows={steps}
                rowKey={({ run, step }) => `${run}/${step}`}
                columns={[
                  {
                    title: "Step",
                    cell: ({ run, runName, step, tenant, workflow }) => (
                      <div className="lines">
                        <Link href={paths.step(run, step)}>
                          <strong>{step}</strong>
                        </Link>
                        <small>
                          {tenant} / {runName || `${workflow} ${shortId(run)}`}
                        </small>
                      </div>
                    ),
                  },
                  { title: "Asks for", cell: (step) => <Request step={step} /> },
                  {
                    title: "Reason",
                    cell: ({ reason }) =>
                      reason && (
                        <div className="lines">
                          {sentence(reason.message)}
                          <small>{reason.detail}</small>
                        </div>
                      ),
                  },
                  { title: "Waiting", cell: ({ queuedAt }) => <Elapsed of={{ startedAt: queuedAt }} /> },
                ]}
              />
            )}
          </Card>
        </>
      )}
    </Loaded>
  );
}

function Request({ step: { queue, tags, executor, resources } }: { step: QueuedStep }) {
  const size = [executor, resources?.cpu && `${resources.cpu} CPU`, resources?.memory && bytes(resources.memory)];
  const place = Object.entries(tags)
    .map(([key, value]) => `${key}=${value}`)
    .sort();
  return (
    <div className="lines">
      {size.filter(Boolean).join(", ")}
      <small>{[queue && `queue=${queue}`, ...place].filter(Boolean).join(" · ")}</small>
    </div>
  );
}
