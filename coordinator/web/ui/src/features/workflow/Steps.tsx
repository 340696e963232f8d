import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";
import { UsageService } from "@proto/usage_pb";
import type { StepStats } from "@proto/views_pb";
import { Card } from "@/components/Layout";
import { AllClear } from "@/components/Status";
import { count, duration } from "@/lib/format";
import { paths, type WorkflowKey } from "@/lib/paths";
import { workflowLabel } from "./identity";

const shown = 6;

export function SlowestSteps({ steps }: { steps: StepStats[] }) {
  const slowest = steps
    .filter(({ runs, failed }) => runs > failed)
    .sort((a, b) => b.medianSeconds - a.medianSeconds)
    .slice(0, shown);
  const longest = Math.max(...slowest.map(({ p95Seconds }) => p95Seconds), 0.001);
  return (
    <Card title="Slowest steps" lead="The median and the 95th percentile of their passes.">
      {slowest.length === 0 && <p className="all-clear">No step has passed in this period.</p>}
      <ul className="rows step-ranks">
        {slowest.map(({ step, name, medianSeconds, p95Seconds }) => (
          <li key={step}>
            <strong>{name || step}</strong>
            <span className="step-rank-bar tone-active">
              <span style={{ width: `${(100 * medianSeconds) / longest}%` }} />
              <span style={{ width: `${(100 * (p95Seconds - medianSeconds)) / longest}%` }} />
            </span>
            <span className="numeric">
              {duration(medianSeconds)} <small>/ {duration(p95Seconds)}</small>
            </span>
          </li>
        ))}
      </ul>
    </Card>
  );
}

interface Props {
  steps: StepStats[];
  workflow: WorkflowKey;
  /** The period of the flaky tests. They are not kept by branch, so a page of one branch gives none. */
  days: number | undefined;
}

/** Lists the steps that passed in a retry, and the tests that both failed and passed. */
export function FlakiestSteps({ steps, workflow, days }: Props) {
  const ranked = useQuery(
    UsageService.method.rankFlakyTests,
    { tenant: workflow.tenant, workflow: workflowLabel(workflow), since: `${days ?? 1}d`, limit: 1000 },
    { enabled: days !== undefined },
  );
  const own = ranked.data?.tests.filter(({ repo }) => days !== undefined && repo === workflow.repository) ?? [];
  const flaky = steps.filter((step) => step.flaky > 0).slice(0, shown);
  return (
    <Card title="Flakiest steps" lead="They failed, and then passed without a change.">
      {flaky.length + own.length === 0 && <AllClear>No step needed a retry to pass in this period.</AllClear>}
      <ul className="rows">
        {flaky.map(({ step, name, flaky: times, runs, lastFlakyRun }) => (
          <li key={step}>
            <strong className="lines">{name || step}</strong>
            <Link href={paths.run(lastFlakyRun)} title="Open the latest of them">
              {times} of {count(runs, "run")}
            </Link>
          </li>
        ))}
        {own.slice(0, shown).map(({ step, suite, name, flakyRuns, runs, lastRun }) => (
          <li key={[step, suite, name].join("\n")}>
            <span className="lines">
              <strong>{step}</strong>
              <small>Test {[suite, name].filter(Boolean).join(" ")}</small>
            </span>
            <Link href={paths.run(lastRun, "tests")} title="Open the latest of them">
              {flakyRuns} of {count(runs, "run")}
            </Link>
          </li>
        ))}
      </ul>
    </Card>
  );
}
