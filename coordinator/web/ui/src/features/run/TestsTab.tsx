import { FlaskConical } from "lucide-react";
import { Link } from "wouter";
import type { ListTestsResponse, TestResult } from "@proto/results_pb";
import type { Run } from "@proto/types_pb";
import { TextFilter } from "@/components/Filters";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Badge, Callout, StatusBadge } from "@/components/Status";
import { Table } from "@/components/Table";
import { count } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed } from "@/lib/states";
import { ReportProblems, resultClient, useReports } from "./reports";
import type { RunTabProps } from "./tab";
import { ShardPlanCard } from "./ShardPlans";

/** Counts the failed and missing tests of the latest attempts. Only a run with a failed step or shards is worth reading its reports for. */
export function useTestProblems(run: Run) {
  const wanted = run.steps.some(({ state, shardCount }) => isFailed(state) || state === "soft_failed" || shardCount > 1);
  const load = async (signal: AbortSignal) => {
    const found = wanted ? await resultClient.listTests({ run: run.id, latest: true, limit: 1 }, { signal }) : undefined;
    return { failed: found?.totals?.failed ?? 0, missing: found?.totals?.missing ?? 0, plans: found?.plans.length ?? 0 };
  };
  return useReports(run, ["test problems", wanted], load).data;
}

export function TestsTab({ run }: RunTabProps) {
  const [filter, setFilters] = useFilters();
  const request = { run: run.id, name: filter("name"), result: filter("result"), latest: !filter("earlier") };
  const query = useReports(run, ["tests", request], (signal) => resultClient.listTests(request, { signal }));
  return (
    <div className="run-scroll reports">
      <div className="reports-filters">
        <TextFilter label="Filter by name" value={request.name} onChange={(name) => setFilters({ name })} />
        <select aria-label="Result" value={request.result} onChange={(event) => setFilters({ result: event.target.value })}>
          <option value="">All results</option>
          <option value="failed">Failed</option>
          <option value="flaky">Flaky</option>
          <option value="missing">Missing</option>
          <option value="passed">Passed</option>
          <option value="skipped">Skipped</option>
        </select>
        <label>
          <input type="checkbox" checked={!request.latest} onChange={(event) => setFilters({ earlier: event.target.checked ? "1" : "" })} />
          Include earlier attempts
        </label>
      </div>
      <Loaded query={query}>
        {(data) => (
          <>
            {data.plans.map((plan) => (
              <ShardPlanCard key={plan.shards[0]?.step} run={run} plan={plan} filter={request.name} />
            ))}
            {request.result === "missing" && data.plans.length > 0 ? <ReportProblems problems={data.problems} /> : <Results data={data} />}
          </>
        )}
      </Loaded>
    </div>
  );
}

function Results({ data: { tests, attempts, totals, omitted, problems } }: { data: ListTestsResponse }) {
  if (attempts.length === 0 || !totals) {
    return (
      <Card>
        <Empty icon={FlaskConical} title="No test reports">
          <p>
            Results appear when a step finishes that names its JUnit files under <code>tests</code>.
          </p>
        </Empty>
      </Card>
    );
  }
  const summary = (["failed", "passed", "skipped", "flaky"] as const).map((result) => `${totals[result].toLocaleString("en")} ${result}`);
  if (totals.missing > 0) summary.push(`${totals.missing.toLocaleString("en")} missing`);
  return (
    <>
      <ReportProblems problems={problems} />
      {attempts.some(({ textHidden }) => textHidden) && (
        <Callout tone="neutral">Listing the tests of reports that may contain unmasked secrets needs the role member.</Callout>
      )}
      <Card title="Tests" lead={summary.join(", ")}>
        {tests.length === 0 ? (
          <Empty icon={FlaskConical} title="No matching tests" />
        ) : (
          <Table
            rows={tests}
            rowKey={({ step, attempt, name }, index) => `${step}/${attempt}/${name}/${index}`}
            columns={[
              { title: "Result", cell: (test) => <Outcome test={test} /> },
              { title: "Test", cell: (test) => <Description test={test} /> },
              { title: "Time", cell: ({ seconds }) => <span className="numeric">{seconds.toFixed(2)}s</span> },
              {
                title: "Step",
                cell: ({ run, step, attempt }) => <Link href={paths.step(run, step, { attempt })}>{`${step}#${attempt}`}</Link>,
              },
            ]}
          />
        )}
      </Card>
      {omitted > 0 && <p className="muted">{count(omitted, "more test")}. Use a filter to find them.</p>}
    </>
  );
}

function Outcome({ test }: { test: TestResult }) {
  return (
    <span className="inline">
      <StatusBadge state={test.result} />
      {test.flaky && (
        <Badge tone="warning" title="This test both failed and passed on this commit">
          flaky
        </Badge>
      )}
    </span>
  );
}

function Description({ test: { suite, name, message, details } }: { test: TestResult }) {
  return (
    <div className="report-text">
      <span className="muted">{suite}</span> <strong>{name}</strong>
      {details ? (
        <details>
          <summary>{message}</summary>
          <pre>{details}</pre>
        </details>
      ) : (
        message && <p>{message}</p>
      )}
    </div>
  );
}
