import { useQuery } from "@connectrpc/connect-query";
import { GitCompareArrows } from "lucide-react";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Run, Step } from "@proto/types_pb";
import { live } from "@/api/client";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge, Callout, StatusIcon } from "@/components/Status";
import { Table } from "@/components/Table";
import { Elapsed } from "@/components/Time";
import { actorName, bytes, duration, elapsed, shortId, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { isFinished } from "@/lib/states";
import { RunList } from "./RunList";
import type { RunTabProps } from "./tab";

export function CompareTab({ run, item }: RunTabProps) {
  return <div className="run-scroll stack">{item ? <Comparison run={run} otherId={item} /> : <Candidates run={run} />}</div>;
}

function Candidates({ run }: { run: Run }) {
  const filter = { tenant: run.tenant, workflowKey: run.workflowKey, limit: 10, skipArchive: true };
  const sameCommit = useQuery(RunService.method.listRuns, { ...filter, sha: run.sha }, live);
  const lastPassed = useQuery(RunService.method.listRuns, { ...filter, branch: run.branch, state: "passed", before: run.id, limit: 1 });
  const href = (other: Run) => paths.compare(run.id, other.id);
  return (
    <>
      <Card title={run.sha ? "Other runs of this commit" : "Other runs of this workflow"} lead="Choose a run to compare with.">
        <Loaded query={sameCommit}>
          {({ runs }) => {
            const others = runs.filter(({ id }) => id !== run.id);
            return others.length > 0 ? (
              <RunList runs={others} href={href} />
            ) : (
              <Empty icon={GitCompareArrows} title="No other run">
                <p>To find out whether a failure is flaky, choose “Run again” in the run’s menu and compare the two.</p>
              </Empty>
            );
          }}
        </Loaded>
      </Card>
      {lastPassed.data && lastPassed.data.runs.length > 0 && (
        <Card title="Last passed run before this one">
          <RunList runs={lastPassed.data.runs} href={href} />
        </Card>
      )}
    </>
  );
}

function Comparison({ run, otherId }: { run: Run; otherId: string }) {
  const query = useQuery(
    RunService.method.getRun,
    { run: otherId },
    {
      refetchInterval: ({ state }) => (state.data?.run && !isFinished(state.data.run.state) ? live.refetchInterval : false),
    },
  );
  return <Loaded query={query}>{({ run: other }) => other && <Differences run={run} other={other} />}</Loaded>;
}

function inputs(run: Run): Map<string, string> {
  return new Map([
    ["Commit", run.sha],
    ["Ref", run.ref],
    ["Trust level", run.trust],
    ["Started by", actorName(run.createdBy)],
    ...Object.entries(run.params).map(([name, value]): [string, string] => [`Parameter ${name}`, value]),
  ]);
}

function Differences({ run, other }: { run: Run; other: Run }) {
  const [ours, theirs] = [inputs(run), inputs(other)];
  const changed = [...new Set([...ours.keys(), ...theirs.keys()])].filter((name) => ours.get(name) !== theirs.get(name));
  const byId = ({ steps }: Run) => new Map(steps.map((step) => [step.id, step]));
  const [left, right] = [byId(run), byId(other)];
  const rows = [...new Set([...left.keys(), ...right.keys()])].map((id) => ({ id, a: left.get(id), b: right.get(id) }));
  const otherTitle = `Run ${shortId(other.id)}`;
  return (
    <>
      <Card
        title="Compared with"
        actions={
          <Link className="button" href={paths.run(run.id, "compare")}>
            Choose another
          </Link>
        }
      >
        <RunList runs={[other]} />
      </Card>
      <Card title="Inputs that differ">
        {changed.length === 0 ? (
          <Callout tone="neutral">Both runs have the same commit and parameters.</Callout>
        ) : (
          <Table
            rows={changed}
            rowKey={(name) => name}
            columns={[
              { title: "Input", cell: (name) => <strong>{name}</strong> },
              { title: "This run", cell: (name) => <code>{ours.get(name)}</code> },
              { title: otherTitle, cell: (name) => <code>{theirs.get(name)}</code> },
            ]}
          />
        )}
      </Card>
      <Card title="Steps" lead="Steps with different results come first.">
        <Table
          rows={rows.toSorted((x, y) => Number(x.a?.state === x.b?.state) - Number(y.a?.state === y.b?.state))}
          rowKey={({ id }) => id}
          columns={[
            { title: "Step", cell: ({ id, a, b }) => <strong>{a?.name || b?.name || id}</strong> },
            { title: "This run", cell: ({ a }) => <Outcome run={run} step={a} /> },
            { title: otherTitle, cell: ({ b }) => <Outcome run={other} step={b} /> },
            { title: "Difference", cell: ({ a, b }) => a && b && <StepDifference a={a} b={b} /> },
          ]}
        />
      </Card>
    </>
  );
}

function Outcome({ run, step }: { run: Run; step: Step | undefined }) {
  if (!step) return <span className="muted">Not in this run</span>;
  const attempt = step.attempts.at(-1);
  return (
    <div className="lines">
      <Link className="inline" href={paths.step(run.id, step.id)}>
        <StatusIcon state={step.state} />
        {words(step.state)}
      </Link>
      {attempt?.startedAt && (
        <small>
          <Elapsed of={attempt} /> on {attempt.agent}
          {attempt.usage && `, ${bytes(attempt.usage.maxMemory)}`}
        </small>
      )}
    </div>
  );
}

function StepDifference({ a, b }: { a: Step; b: Step }) {
  const [x, y] = [a.attempts.at(-1), b.attempts.at(-1)];
  const slower = x?.finishedAt && y?.finishedAt ? (elapsed(x, 0) ?? 0) - (elapsed(y, 0) ?? 0) : 0;
  const outputs = (step: Step) => JSON.stringify(Object.entries(step.outputs).sort());
  return (
    <div className="chips">
      {a.state !== b.state && <Badge tone="danger">Result</Badge>}
      {x?.imageDigest && y?.imageDigest && x.imageDigest !== y.imageDigest && <Badge tone="warning">Image digest</Badge>}
      {outputs(a) !== outputs(b) && <Badge tone="warning">Outputs</Badge>}
      {Math.abs(slower) >= 1 && (
        <Badge>
          {duration(Math.abs(slower))} {slower > 0 ? "slower" : "faster"}
        </Badge>
      )}
    </div>
  );
}
