import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RunCause } from "@/features/run/RunCause";
import { paths } from "@/lib/paths";
import { isFailed } from "@/lib/states";
import { History, HistoryTitles } from "./History";
import { type ListedWorkflow, workflowLabel } from "./identity";

/** Lists workflows with their latest runs. The icon is that of the default branch, or of the latest run if that branch has none. */
export function WorkflowList({ workflows, showTenant }: { workflows: ListedWorkflow[]; showTenant?: boolean }) {
  return (
    <div className="histories">
      <HistoryTitles first="Workflow" />
      <ul>
        {workflows.map((workflow) => {
          const { history, broken, defaultBranch, removed } = workflow.summary;
          const run = broken?.run ?? defaultBranch ?? history?.latest;
          if (!history || !run) return null;
          return (
            <li key={paths.workflow(workflow)} className="history-row">
              <div className="history-name">
                <StatusIcon state={shownState(run, broken?.failures, removed)} size={18} />
                <span>
                  <Link href={paths.workflow(workflow)}>
                    <strong>{workflowLabel(workflow)}</strong>
                  </Link>{" "}
                  <span className="history-place">{[workflow.place, showTenant && run.tenant].filter(Boolean).join(" · ")}</span>
                </span>
                <LatestRun run={run} failures={broken?.failures} removed={removed} />
              </div>
              <History history={history} />
            </li>
          );
        })}
      </ul>
    </div>
  );
}

/** A failure stands while it is retried, and after a pass with changes. */
export function shownState(run: Run, failures: number | undefined, removed: boolean | undefined): string {
  if (removed) return "not_run";
  return failures && !isFailed(run.state) ? "failed" : run.state;
}

interface LatestProps {
  run: Run;
  /** The number of failures in a row. */
  failures?: number;
  removed?: boolean;
  subject?: string;
}

/** Links to the run that a row's icon stands for. */
export function LatestRun({ run, failures, removed, subject }: LatestProps) {
  if (removed) return <span className="history-latest">Removed from the default branch</span>;
  const ref = run.branch || run.tag;
  return (
    <Link className="history-latest" href={paths.run(run.id)}>
      {failures ? (
        <span className="history-broken">{failures > 1 ? `${failures} failures in a row on ${ref}` : `First failure on ${ref}`}</span>
      ) : (
        <span className="truncate">
          {[run.number > 0 && `#${run.number}`, subject ?? (ref && `on ${ref}`), run.dirty && "with local changes"]
            .filter(Boolean)
            .join(" ")}
        </span>
      )}
      <Ago at={run.createdAt} />
      {failures && run.altered ? <span className="run-cause">It has passed since, but {run.altered}.</span> : <RunCause run={run} />}
    </Link>
  );
}
