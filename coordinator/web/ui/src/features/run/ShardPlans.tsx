import { useState } from "react";
import { Link } from "wouter";
import type { ShardPlan, ShardShare } from "@proto/results_pb";
import type { Run } from "@proto/types_pb";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Badge, Callout } from "@/components/Status";
import { Table } from "@/components/Table";
import { count, duration, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import type { Tone } from "@/lib/states";
import { resultClient, useReports } from "./reports";

const tones: Record<string, Tone> = { complete: "success", missing: "warning", pending: "active" };
const maxNames = 1000;

/** Warns on every tab, because a run can pass although tests are missing. */
export function MissingTests({ run, missing }: { run: Run; missing: number | undefined }) {
  if (!missing) return null;
  return (
    <Callout tone="warning">
      <div>
        No result for {count(missing, "planned test")}. <Link href={`${paths.run(run.id, "tests")}?result=missing`}>Show the plan</Link>
      </div>
    </Callout>
  );
}

/** Shows how a step's tests were divided, and what each shard has reported. */
export function ShardPlanCard({ run, plan, filter }: { run: Run; plan: ShardPlan; filter: string }) {
  const matrix = Object.entries(plan.matrix).map(([name, value]) => `${name}=${value}`);
  const method =
    plan.timedTests > 0
      ? `by duration: ${plan.timedTests.toLocaleString("en")} timed in ${count(plan.historyRuns.length, "earlier run")}`
      : `by count: ${plan.note}`;
  return (
    <Card title={["Shards of", plan.step, ...matrix.sort()].join(" ")} lead={`${count(plan.totalTests, "test")} split ${method}`}>
      <Table
        rows={plan.shards}
        rowKey={({ step }) => step}
        columns={[
          { title: "Shard", cell: ({ step }) => <Link href={paths.step(run.id, step)}>{step}</Link> },
          { title: "Outcome", cell: (share) => <Outcome share={share} hidden={plan.namesHidden} /> },
          {
            title: "Share",
            cell: (share) => (plan.namesHidden ? count(share.testCount, "test") : <Share run={run} share={share} filter={filter} />),
          },
          { title: "Expected", cell: ({ expectedSeconds }) => <Seconds value={expectedSeconds} /> },
          { title: "Reported", cell: ({ reportedSeconds }) => <Seconds value={reportedSeconds} /> },
          { title: "Step time", cell: ({ stepSeconds }) => <Seconds value={stepSeconds} /> },
        ]}
      />
    </Card>
  );
}

function Seconds({ value }: { value: number }) {
  return <span className="numeric">{value > 0 ? duration(value) : "–"}</span>;
}

function Outcome({ share, hidden }: { share: ShardShare; hidden: boolean }) {
  const absent = share.missingCount + share.unconfirmedCount;
  return (
    <div className="report-text">
      <Badge tone={tones[share.outcome]}>{words(share.outcome)}</Badge> {share.message}
      {absent > 0 && hidden && <p className="muted">Listing names that may contain unmasked secrets needs the role member.</p>}
      {absent > 0 && !hidden && <Names names={[...share.missing, ...share.unconfirmed]} total={absent} />}
    </div>
  );
}

interface ShareProps {
  run: Run;
  share: ShardShare;
  filter: string;
}

/** The names can take megabytes, so they are loaded on demand. */
function Share(props: ShareProps) {
  const [open, setOpen] = useState(false);
  return (
    <details className="report-text" onToggle={(event) => setOpen(event.currentTarget.open)}>
      <summary>{count(props.share.testCount, "test")}</summary>
      {open && <ShareNames {...props} />}
    </details>
  );
}

function ShareNames({ run, share, filter }: ShareProps) {
  const request = { run: run.id, step: share.step, name: filter, shares: true, limit: 1 };
  const query = useReports(run, ["share", request], (signal) => resultClient.listTests(request, { signal }));
  return <Loaded query={query}>{({ plans }) => <Names names={plans[0]?.shards[0]?.tests ?? []} total={share.testCount} />}</Loaded>;
}

function Names({ names, total }: { names: string[]; total: number }) {
  const shown = names.slice(0, maxNames);
  return (
    <>
      {shown.length > 0 && <pre>{shown.join("\n")}</pre>}
      {total > shown.length && <p className="muted">{count(total - shown.length, "name")} not shown</p>}
    </>
  );
}
