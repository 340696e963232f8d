import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import type { WorkflowSummary } from "@proto/views_pb";
import { StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RunCause } from "@/features/run/RunCause";
import { paths } from "@/lib/paths";
import { History, HistoryTitles } from "./History";
import { workflowLabel, workflowOf } from "./identity";

/** Lists workflows with their latest runs. The icon is that of the default branch, or of the latest run if that branch has none. */
export function WorkflowList({ workflows, showTenant }: { workflows: WorkflowSummary[]; showTenant?: boolean }) {
  return (
    <div className="histories">
      <HistoryTitles first="Workflow" />
      <ul>
        {workflows.map(({ history, broken, defaultBranch }) => {
          const run = broken?.run ?? defaultBranch ?? history?.latest;
          if (!history || !run) return null;
          const workflow = workflowOf(run);
          return (
            <li key={paths.workflow(workflow)} className="history-row">
              <div className="history-name">
                <StatusIcon state={run.state} size={18} />
                <span>
                  <Link href={paths.workflow(workflow)}>
                    <strong>{workflowLabel(workflow)}</strong>
                  </Link>{" "}
                  <span className="history-place">{[workflow.repository, showTenant && run.tenant].filter(Boolean).join(" · ")}</span>
                </span>
                <LatestRun run={run} failures={broken?.failures} />
              </div>
              <History history={history} />
            </li>
          );
        })}
      </ul>
    </div>
  );
}

/** Links to the run that a row's icon stands for. `failures` counts those in a row on the default branch. */
export function LatestRun({ run, failures, subject }: { run: Run; failures?: number; subject?: string }) {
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
      <RunCause run={run} />
    </Link>
  );
}
