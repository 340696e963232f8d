import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { changeTitle } from "@/components/Change";
import { StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RunCause } from "@/features/run/RunCause";
import { RunLabel, RunTitle } from "@/features/run/RunList";
import { paths } from "@/lib/paths";

/** Lists runs in Home's narrow column. */
export function SideRuns({ runs }: { runs: Run[] }) {
  return (
    <ul className="run-list side-runs">
      {runs.map((run) => (
        <li key={run.id}>
          <Link href={paths.run(run.id)}>
            <StatusIcon state={run.state} size={18} />
            <span className="run-list-title">
              <strong>
                <RunTitle run={run} />
              </strong>
            </span>
            <span className="meta">
              {changeTitle(run.change) && <RunLabel run={run} />}
              <span className="truncate">{run.change?.repository || run.tenant}</span>
              <Ago at={run.createdAt} />
            </span>
            <RunCause run={run} />
          </Link>
        </li>
      ))}
    </ul>
  );
}
