import type { ReactNode } from "react";
import { Link } from "wouter";
import type { Run } from "@proto/types_pb";
import { StatusIcon } from "@/components/Status";
import { Ago, Elapsed } from "@/components/Time";
import { actorName, shortId } from "@/lib/format";
import { paths } from "@/lib/paths";
import { RunSource } from "./RunSource";
import "./list.css";

interface Props {
  runs: Run[];
  showTenant?: boolean;
  href?: (run: Run) => string;
  note?: (run: Run) => ReactNode;
}

export function RunList({ runs, showTenant, href = (run) => paths.run(run.id), note }: Props) {
  return (
    <ul className="run-list">
      {runs.map((run) => (
        <li key={run.id}>
          <Link href={href(run)}>
            <StatusIcon state={run.state} size={18} />
            <span className="run-list-title">
              <strong className="truncate">
                {showTenant && <span className="muted">{run.tenant} / </span>}
                {run.workflow}
              </strong>
              <code className="muted">{shortId(run.id)}</code>
            </span>
            <span className="run-list-time">
              <Ago at={run.createdAt} />
            </span>
            <span className="meta">
              <RunSource run={run} />
              <span>{note ? note(run) : actorName(run.createdBy)}</span>
            </span>
            <span className="run-list-time">
              <Elapsed of={run} />
            </span>
          </Link>
        </li>
      ))}
    </ul>
  );
}
