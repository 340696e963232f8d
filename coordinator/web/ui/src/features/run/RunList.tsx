import { Box } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { Change, ChangeDetails, changeTitle } from "@/components/Change";
import { Badge, StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { shortId } from "@/lib/format";
import { paths } from "@/lib/paths";
import { RunCause, RunDuration } from "./RunCause";
import { RunSource, startedBy } from "./RunSource";
import "./list.css";

interface Props {
  runs: Run[];
  showTenant?: boolean;
  href?: (run: Run) => string;
  note?: (run: Run) => ReactNode;
}

export function RunList({ runs, ...options }: Props) {
  return (
    <ul className="run-list">
      {runs.map((run) => (
        <RunRow key={run.id} run={run} {...options} />
      ))}
    </ul>
  );
}

export function RunRow({ run, showTenant, href = (run) => paths.run(run.id), note }: { run: Run } & Omit<Props, "runs">) {
  return (
    <li>
      <Link href={href(run)}>
        <StatusIcon state={run.state} size={18} />
        <span className="run-list-title">
          <strong>
            <RunTitle run={run} showTenant={showTenant} />
          </strong>
        </span>
        <RunTimes run={run} />
        <span className="meta">
          {changeTitle(run.change) && <RunLabel run={run} showTenant={showTenant} />}
          <RunTarget run={run} />
          <ChangeDetails change={run.change} />
          <RunSource run={run} />
          <span>{note ? note(run) : startedBy(run)}</span>
        </span>
        <RunCause run={run} />
      </Link>
    </li>
  );
}

export function RunTimes({ run }: { run: Run }) {
  return (
    <span className="run-list-time">
      <RunDuration run={run} /> <Ago at={run.createdAt} />
    </span>
  );
}

/** Shows a run's service, or else its directory in a monorepo, and its environment. */
export function RunTarget({ run }: { run: Run }) {
  const target = [run.service || run.directory, run.environment].filter(Boolean).join(" in ");
  return (
    target && (
      <span className="inline" title="Service and environment">
        <Box size={14} />
        <span className="truncate">{target}</span>
      </span>
    )
  );
}

/** Shows the change that a run is for, or else the run's name. */
export function RunTitle({ run, showTenant }: { run: Run; showTenant?: boolean }) {
  return changeTitle(run.change) ? <Change change={run.change} /> : <RunLabel run={run} showTenant={showTenant} />;
}

/** Shows a run's workflow and number. An old run has the end of its ID instead of a number. */
export function RunLabel({ run, showTenant }: { run: Run; showTenant?: boolean }) {
  return (
    <span className="run-label" title={run.id}>
      <span className="truncate">
        {showTenant && <span className="muted">{run.tenant} / </span>}
        {run.workflow}
      </span>
      {run.number ? <span>#{run.number}</span> : <code className="muted">{shortId(run.id)}</code>}
      {run.debug && <Badge>Debug</Badge>}
      {run.altered && (
        <Badge tone="warning" title={run.altered}>
          Altered
        </Badge>
      )}
    </span>
  );
}
