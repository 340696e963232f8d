import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { Change, ChangeDetails } from "@/components/Change";
import { StatusIcon } from "@/components/Status";
import { paths } from "@/lib/paths";
import { groupByCommit } from "./commits";
import { RunCause } from "./RunCause";
import { RunLabel, RunRow, RunTarget, RunTimes } from "./RunList";
import { RunSource, startedBy } from "./RunSource";

interface Props {
  runs: Run[];
  showTenant?: boolean;
}

/** Lists runs, with those of one commit below a shared heading. */
export function RunsByCommit({ runs, showTenant }: Props) {
  return (
    <ul className="run-list">
      {groupByCommit(runs).map(([first, ...others]) => {
        if (!first) return null;
        if (others.length === 0) return <RunRow key={first.id} run={first} showTenant={showTenant} />;
        return (
          <li key={first.id} className="run-group">
            <div className="run-group-title">
              <strong>
                <Change change={first.change} />
              </strong>
              <span className="meta">
                <ChangeDetails change={first.change} />
                <RunSource run={first} />
              </span>
            </div>
            <GroupedRuns runs={[first, ...others]} showTenant={showTenant} />
          </li>
        );
      })}
    </ul>
  );
}

function GroupedRuns({ runs, showTenant }: Props) {
  return (
    <ul aria-label={`Runs of ${runs[0]?.sha.slice(0, 8) ?? ""}`}>
      {runs.map((run) => (
        <li key={run.id}>
          <Link href={paths.run(run.id)}>
            <StatusIcon state={run.state} />
            <span className="meta">
              <RunLabel run={run} showTenant={showTenant} />
              <RunTarget run={run} />
              <span>{startedBy(run)}</span>
            </span>
            <RunTimes run={run} />
            <RunCause run={run} />
          </Link>
        </li>
      ))}
    </ul>
  );
}
