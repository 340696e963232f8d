import { timestampMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { RefreshCw, Scaling } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";
import { FleetService } from "@proto/fleet_pb";
import { type ScaledHost, type ScaleGroup, type ScaleSample, type ScaleSettings, ScalingService } from "@proto/scaling_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { Lines } from "@/components/Lines";
import { Empty, Loaded } from "@/components/States";
import { Badge, Callout, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { bytes, count, duration, sentence, shellWord, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import "./scaling.css";

const hour = 3_600_000;
const columns = 60;
const shownDecisions = 8;

export function ScalingTab() {
  const query = useQuery(FleetService.method.getPoolScaling, {}, live);
  return (
    <Loaded query={query}>
      {({ groups }) =>
        groups.length > 0 ? (
          groups.map((group) => <Group key={`${group.pool}/${group.name}`} group={group} />)
        ) : (
          <Empty icon={Scaling} title="No pool scales">
            <p>
              With <code>slipway pool scale</code>, a cluster administrator lets a pool start hosts when steps wait, and stop idle ones.
            </p>
          </Empty>
        )
      }
    </Loaded>
  );
}

function Group({ group }: { group: ScaleGroup }) {
  const [hours, setHours] = useState(1);
  const actions = (
    <>
      <RefreshButton group={group} />
      <select aria-label="Period" value={hours} onChange={(event) => setHours(Number(event.target.value))}>
        {[1, 6, 24].map((n) => (
          <option key={n} value={n}>
            {count(n, "hour")}
          </option>
        ))}
      </select>
    </>
  );
  return (
    <Card title={`${group.pool}/${group.name}`} lead={group.settings && describe(group.settings)} actions={actions}>
      <div className="card-body scaling">
        {group.removing && <Callout tone="neutral">This group is being removed. Its hosts stop when their work has ended.</Callout>}
        {group.problem && (
          <Callout tone="warning" title="This group cannot scale as it should">
            <WithCode text={sentence(group.problem)} />
          </Callout>
        )}
        <Charts group={group} period={hours * hour} />
      </div>
      {group.hosts.length > 0 && <Hosts hosts={group.hosts} />}
      <Table
        rows={group.decisions.slice(0, shownDecisions).map((decision, index) => ({ ...decision, index }))}
        rowKey={({ index }) => String(index)}
        columns={[
          { title: "Decision", cell: ({ text }) => <WithCode text={text} /> },
          { title: "When", cell: ({ at }) => <Ago at={at} /> },
        ]}
      />
    </Card>
  );
}

function RefreshButton({ group }: { group: ScaleGroup }) {
  const [dialog, open, close] = useDialog();
  const { clusterRole } = useSession();
  if (clusterRole !== "admin" || group.removing) return null;
  const confirm = () =>
    open(
      <FormDialog
        title={`Replace the hosts of ${group.pool}/${group.name}?`}
        description="A quarter of the hosts drain at a time. Running steps finish, and services move first."
        submit="Replace"
        onClose={close}
        command={`slipway pool refresh ${shellWord(group.pool)} --group ${shellWord(group.name)}`}
        onSubmit={() => act(ScalingService.method.refreshPool, { pool: group.pool, group: group.name })}
      />,
    );
  return (
    <>
      <Button icon={RefreshCw} onClick={confirm}>
        Replace hosts
      </Button>
      {dialog}
    </>
  );
}

function describe(s: ScaleSettings): string {
  const parts = [
    s.command && `Program ${s.command}`,
    s.asg && `Auto Scaling group ${s.asg}`,
    `${s.min ?? 0} to ${s.max ?? 0} hosts`,
    s.spare && `${s.spare} spare`,
    `idle ${duration(s.idleSeconds ?? 0)}`,
    s.singleUse ? "single-use" : s.slots && count(s.slots, "slot"),
    s.cpus && `${s.cpus} CPU`,
    s.memory && bytes(s.memory),
    `queue ${s.queues.join(", ")}`,
    ...Object.entries(s.tags)
      .map(([key, value]) => `${key}=${value}`)
      .sort(),
  ];
  return parts.filter(Boolean).join(" · ");
}

const timeOf = (sample: ScaleSample | undefined) => (sample?.at ? timestampMs(sample.at) : Infinity);

function Charts({ group, period }: { group: ScaleGroup; period: number }) {
  const { history } = group;
  const step = period / columns;
  const to = (Math.floor(timeOf(history.at(-1)) / step) + 1) * step;
  const from = to - period;
  // A sample holds until the next one.
  const points = Array.from({ length: columns }, (_, column) => {
    const at = from + column * step;
    return { at, samples: history.filter((sample, i) => timeOf(sample) < at + step && timeOf(history[i + 1]) > at) };
  });
  type Point = (typeof points)[number];
  const peak = (field: "hosts" | "runningSteps" | "waitingSteps") => (point: Point) =>
    Math.max(0, ...point.samples.map((sample) => sample[field]));
  const axes = { from, to, step, points, at: (point: Point) => point.at, marks: [], format: String };
  return (
    <div className="scaling-charts">
      <div>
        <strong>{count(group.hosts.length, "host")}</strong>
        <Lines {...axes} label="Hosts" lines={[{ name: "Hosts", className: "tone-success", value: peak("hosts") }]} />
      </div>
      <div>
        <strong>
          {count(group.runningSteps, "running step")}, {group.waitingSteps} waiting
        </strong>
        <Lines
          {...axes}
          label="Steps"
          lines={[
            { name: "Running", className: "tone-active", value: peak("runningSteps") },
            { name: "Waiting", className: "tone-warning", value: peak("waitingSteps") },
          ]}
        />
      </div>
    </div>
  );
}

function Hosts({ hosts }: { hosts: ScaledHost[] }) {
  return (
    <Table
      rows={hosts}
      rowKey={({ id }) => id}
      columns={[
        {
          title: "Host",
          cell: ({ id, machine, agent, detail }) => (
            <div className="lines">
              {agent ? <Link href={paths.agent(agent)}>{machine || agent}</Link> : machine || id}
              {detail && <small>{sentence(detail)}</small>}
            </div>
          ),
        },
        { title: "State", cell: ({ state }) => <Badge tone={state === "ready" ? "success" : "neutral"}>{words(state)}</Badge> },
        { title: "Steps", cell: ({ steps }) => String(steps) },
        { title: "Since", cell: ({ since }) => <Ago at={since} /> },
      ]}
    />
  );
}
