import { useQuery } from "@connectrpc/connect-query";
import type { Timestamp } from "@bufbuild/protobuf/wkt";
import {
  Box,
  Dot,
  FlaskConical,
  GitMerge,
  type LucideIcon,
  Package,
  Play,
  Rocket,
  Route,
  ShieldCheck,
  Undo2,
  UserCheck,
} from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";
import { AuditService, type TraceEvent } from "@proto/audit_pb";
import { SearchService } from "@proto/search_pb";
import type { Run } from "@proto/types_pb";
import { Button } from "@/components/Button";
import { CommitLink } from "@/components/Links";
import { Empty, Loaded } from "@/components/States";
import { Callout, WithCode } from "@/components/Status";
import { ExactTime } from "@/components/Time";
import { actorName, sentence, shortId, shortImage } from "@/lib/format";
import { paths } from "@/lib/paths";
import { actionTitle } from "./actions";
import "./trace.css";

const icons: Record<string, LucideIcon> = {
  run: Play,
  tests: FlaskConical,
  merge: GitMerge,
  release: Package,
  approval: UserCheck,
  policy: ShieldCheck,
  deployment: Rocket,
  rollback: Undo2,
  sandbox: Box,
};

/** Returns the newest runs of a commit, for their names. */
function useCommitRuns(sha: string): Run[] {
  const { data } = useQuery(SearchService.method.search, { query: sha, limit: 100 }, { refetchInterval: 15_000 });
  return data?.runs.filter((run) => run.sha.startsWith(sha)) ?? [];
}

/** Lists what happened to a commit, oldest first. */
export function Trace({ sha, until }: { sha: string; until?: Timestamp }) {
  // A trace reads the archive, so it is refreshed less often than other lists.
  const trace = useQuery(AuditService.method.traceCommit, { sha, until }, { refetchInterval: until ? false : 15_000 });
  const [older, setOlder] = useState<Timestamp>();
  const runs = useCommitRuns(sha);
  return (
    <Loaded query={trace}>
      {({ sha: full, events, warnings, incompleteBefore }) => (
        <>
          {warnings.map((warning) => (
            <Callout key={warning} tone="warning">
              {sentence(warning)}
            </Callout>
          ))}
          {older ? (
            <Trace sha={full || sha} until={older} />
          ) : (
            incompleteBefore && (
              <div className="card-body">
                <Button onClick={() => setOlder(incompleteBefore)}>Search for older events</Button>
              </div>
            )
          )}
          {events.length > 0 ? (
            <ol className="trace">
              {events.map((event, i) => (
                <Event key={i} event={event} traced={full} runName={runs.find((run) => run.id === event.run)?.name} />
              ))}
            </ol>
          ) : (
            !until &&
            !older && (
              <Empty icon={Route} title="Nothing is recorded for this commit">
                <p>No run, merge or deployment in your tenants names it. Check the commit ID.</p>
              </Empty>
            )
          )}
        </>
      )}
    </Loaded>
  );
}

/** Shortens the commit IDs in a text, and an image digest at its end. */
const abbreviate = (text: string) => shortImage(text).replace(/\b([0-9a-f]{8})[0-9a-f]{32}\b/g, "$1");

function Event({
  event: { at, kind, action, actor, sha, run, step, summary, reason },
  traced,
  runName,
}: {
  event: TraceEvent;
  traced: string;
  runName?: string;
}) {
  const Icon = icons[kind] ?? Dot;
  return (
    <li>
      <span className="trace-icon">
        <Icon size={14} />
      </span>
      <div className="lines">
        <span>
          <strong>{actionTitle(action)}</strong> <WithCode text={abbreviate(summary)} />
        </span>
        {reason && (
          <small>
            <WithCode text={abbreviate(reason)} />
          </small>
        )}
        <span className="meta">
          <ExactTime at={at} />
          {actor && <span>{actorName(actor)}</span>}
          {run && <Link href={step ? paths.step(run, step) : paths.run(run)}>{runName || `Run ${shortId(run)}`}</Link>}
          {sha !== traced && <CommitLink sha={sha} />}
        </span>
      </div>
    </li>
  );
}
