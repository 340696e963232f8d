import { useQuery } from "@connectrpc/connect-query";
import { ServerOff } from "lucide-react";
import { Link, useParams } from "wouter";
import { type AgentAttempt, type AgentInstance, FleetService, type InspectAgentResponse } from "@proto/fleet_pb";
import type { Agent, Resources } from "@proto/types_pb";
import { errorText, isNotFound, live } from "@/api/client";
import { Card, Facts, Page, Stat } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Callout, Meter, StatusBadge, StatusIcon, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago, Elapsed, ExactTime } from "@/components/Time";
import { actorName, bytes, count, sentence, shortId, words } from "@/lib/format";
import { paths, withQuery } from "@/lib/paths";
import { cores } from "./AgentLoad";
import { AgentBadge, labels, notes } from "./AgentState";
import { DrainButtons, DrainEffects } from "./Drain";

export default function AgentPage() {
  const { agent } = useParams<{ agent: string }>();
  const query = useQuery(FleetService.method.inspectAgent, { agent }, live);
  if (isNotFound(query.error))
    return (
      <Empty icon={ServerOff} title="Agent not found">
        <p>It has left the cluster, or it belongs to a tenant in which you have no role.</p>
        <Link className="button" href={withQuery("/runs", { agent })}>
          Find its runs
        </Link>
      </Empty>
    );
  return <Loaded query={query}>{(host) => host.agent && <Host agent={host.agent} host={host} />}</Loaded>;
}

function Host({ agent, host }: { agent: Agent; host: InspectAgentResponse }) {
  const { finished = 0, failed = 0, notStarted = 0 } = host.counts ?? {};
  const actions = (
    <>
      <Link className="button" href={withQuery("/runs", { agent: agent.name })}>
        All its runs
      </Link>
      <DrainButtons agent={agent} />
    </>
  );
  return (
    <Page title={agent.name} lead={<Link href="/fleet/agents">All agents</Link>} actions={actions}>
      <Problems agent={agent} />
      <div className="stats">
        <Stat
          label="State"
          value={<AgentBadge agent={agent} />}
          note={
            <>
              Seen <Ago at={agent.seenAt} />
            </>
          }
        />
        <Stat label="Running steps" value={`${agent.running} of ${agent.slots}`} />
        <Stat label="Service instances" value={host.instances.length + host.otherInstances} />
        <Stat
          label="Failure rate"
          value={finished > 0 ? `${Math.round((100 * failed) / finished)}%` : "–"}
          note={`${failed} of ${count(finished, "recent attempt")}${notStarted > 0 ? `, ${notStarted} before the command started` : ""}`}
        />
      </div>
      <Usage agent={agent} />
      {agent.running > 0 && (
        <Card title="Running steps" lead={others(host.otherSteps, "step")}>
          {host.steps.length > 0 && <Attempts rows={host.steps} />}
        </Card>
      )}
      {host.instances.length + host.otherInstances > 0 && (
        <Card title="Service instances" lead={others(host.otherInstances, "instance")}>
          {host.instances.length > 0 && <Instances rows={host.instances} />}
        </Card>
      )}
      <Card title="In a drain" lead={host.drain?.effects.length ? undefined : "Nothing would move: the host has no work or data."}>
        {host.drain && host.drain.effects.length > 0 && <DrainEffects plan={host.drain} />}
      </Card>
      <Card title="Recent attempts" lead={host.recent.length > 0 ? "Of your tenants, newest first." : "None of your tenants has any."}>
        {host.recent.length > 0 && <Attempts rows={host.recent} finished />}
      </Card>
      <Card title="Details" padded>
        <Facts
          rows={[
            ["ID", <code key="id">{agent.id}</code>],
            ["Zone", host.zone],
            ["Version", agent.version],
            ["Executors", agent.executors.join(", ")],
            ["Labels", labels(agent).join(" · ")],
            ...notes(agent),
            ["Temporary", agent.temporary && "It gets no new volume"],
            ["Joined", agent.joinedAt && <ExactTime at={agent.joinedAt} />],
          ]}
        />
      </Card>
    </Page>
  );
}

const others = (n: number, noun: string) => n > 0 && `Not listed: ${count(n, noun)} of other tenants.`;
const reservation = (r: Resources | undefined) =>
  [r?.cpu && `${cores(r.cpu)} CPU`, r?.memory && bytes(r.memory)].filter(Boolean).join(", ") || "–";

function Problems({ agent: { health, drain, refuses, warnings } }: { agent: Agent }) {
  return (
    <>
      {health && (
        <Callout tone="danger" title={`Unhealthy: ${health.cause}`}>
          {health.detail && <span className="pre-wrap">{health.detail}</span>}
          {health.nextCheck && (
            <span>
              Withdrawn <Ago at={health.since} />. It returns when a check passes; the next is at <ExactTime at={health.nextCheck} />.
            </span>
          )}
        </Callout>
      )}
      {refuses && health?.source !== "agent" && <Callout tone="warning" title={`It takes no new steps: ${refuses}`} />}
      {drain && (
        <Callout tone="warning" title={`Drained by ${actorName(drain.by)}`}>
          {drain.reason}
        </Callout>
      )}
      {warnings.map((warning) => (
        <Callout key={warning} tone="warning">
          {sentence(warning)}
        </Callout>
      ))}
    </>
  );
}

/** The measurement is a call of its own, so that a hung agent does not delay the page. */
function Usage({ agent: { id, used, capacity } }: { agent: Agent }) {
  const { data, error, isPending } = useQuery(FleetService.method.getAgentUsage, { agent: id }, { refetchInterval: 5000 });
  const usage = error ? undefined : data?.usage;
  const problem = error ? errorText(error) : data?.problem;
  const rows = [
    { name: "CPUs", format: cores, real: [usage?.cpusUsed, usage?.cpus], reserved: [used?.cpu, capacity?.cpu] },
    { name: "Memory", format: bytes, real: [usage?.memoryUsed, usage?.memory], reserved: [used?.memory, capacity?.memory] },
    { name: "Disk", format: bytes, real: [usage?.diskUsed, usage?.disk], reserved: [used?.disk, capacity?.disk] },
  ];
  const meter = (label: string, [part = 0, total = 0]: (number | undefined)[], text: (part: number, total: number) => string) =>
    total > 0 ? <Meter label={label} used={part} limit={total} text={text(part, total)} /> : "–";
  return (
    <Card
      title="Resources"
      lead={
        problem ? <WithCode text={`The real use is unknown: ${problem}`} /> : "The real use includes processes that Slipway did not start."
      }
    >
      <Table
        rows={rows}
        rowKey={({ name }) => name}
        columns={[
          { title: "Resource", cell: ({ name }) => <strong>{name}</strong> },
          {
            title: "In use",
            cell: ({ name, format, real }) =>
              isPending
                ? "Measuring…"
                : meter(`${name} in use`, real, (part, total) => `${format(part)} used, ${format(Math.max(total - part, 0))} free`),
          },
          {
            title: "Reserved",
            cell: ({ name, format, reserved }) =>
              meter(`${name} reserved`, reserved, (part, total) => `${format(part)} of ${format(total)}`),
          },
        ]}
      />
    </Card>
  );
}

function Attempts({ rows, finished = false }: { rows: AgentAttempt[]; finished?: boolean }) {
  return (
    <Table
      rows={rows}
      rowKey={({ run, step, number }) => `${run}/${step}#${number}`}
      columns={[
        {
          title: "Step",
          cell: ({ run, runName, step, number, state, tenant }) => (
            <div className="lines">
              <Link className="inline" href={paths.step(run, step, { attempt: number })}>
                <StatusIcon state={state} />
                <strong>{step}</strong>
              </Link>
              <small>
                {tenant} / {runName || shortId(run)}
              </small>
            </div>
          ),
        },
        { title: "State", cell: ({ state, reason }) => words(state) + (reason ? `: ${words(reason).toLowerCase()}` : "") },
        !finished && { title: "Reserved", cell: ({ reserved }) => reservation(reserved) },
        { title: "Duration", cell: (attempt) => <Elapsed of={attempt} /> },
        finished && { title: "Finished", cell: ({ finishedAt }) => <Ago at={finishedAt} /> },
      ]}
    />
  );
}

function Instances({ rows }: { rows: AgentInstance[] }) {
  return (
    <Table
      rows={rows}
      rowKey={({ id }) => id}
      columns={[
        {
          title: "Service",
          cell: (instance) => (
            <div className="lines">
              <Link href={paths.environment(instance)}>
                <strong>{instance.service}</strong>
              </Link>
              <small>{[instance.tenant, instance.environment, instance.sandbox, instance.process].filter(Boolean).join(" / ")}</small>
            </div>
          ),
        },
        { title: "Instance", cell: ({ id }) => <code>{shortId(id)}</code> },
        { title: "State", cell: ({ state }) => <StatusBadge state={state} /> },
        { title: "Reserved", cell: ({ reserved }) => reservation(reserved) },
      ]}
    />
  );
}
