import { timestampMs } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Run } from "@proto/types_pb";
import { live } from "@/api/client";
import { Card } from "@/components/Layout";
import { count, duration, shortId, words } from "@/lib/format";
import { useNow } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed, toneOf } from "@/lib/states";
import "./lastruns.css";

const shown = 30;

interface Scope {
  tenant: string | undefined;
  repository: string;
  workflow: string;
  branch: string;
}

/** Draws a workflow's latest runs from left to right, with the result as the color and the duration as the height. */
export function LastRuns({ scope }: { scope: Scope }) {
  // Debug runs are dropped, so the request has a margin.
  const listed = useQuery(RunService.method.listRuns, { ...scope, limit: 2 * shown, skipArchive: true }, live).data?.runs ?? [];
  const runs = listed.filter((run) => !run.debug).slice(0, shown);
  const now = useNow(runs.every((run) => run.finishedAt) ? 0 : 1000);
  if (runs.length === 0) return null;

  const seconds = ({ createdAt, finishedAt, idleSeconds }: Run) =>
    createdAt ? ((finishedAt ? timestampMs(finishedAt) : now) - timestampMs(createdAt)) / 1000 - idleSeconds : 0;
  const longest = Math.max(...runs.map(seconds), 0.001);
  const passed = runs.filter(({ state }) => state === "passed").length;
  const failed = runs.filter(({ state }) => isFailed(state)).length;
  return (
    <Card
      title={`Last ${count(runs.length, "run")} of ${scope.workflow}`}
      lead={`${passed} passed, ${failed} failed. The longest took ${duration(longest)}, and the newest is on the right.`}
      padded
    >
      <div className="last-runs">
        {runs.map((run) => {
          const name = [run.number ? `#${run.number}` : shortId(run.id), run.branch].filter(Boolean).join(" on ");
          const label = `${name}: ${words(run.state).toLowerCase()}, ${duration(seconds(run))}`;
          return (
            <Link key={run.id} href={paths.run(run.id)} aria-label={label} title={label} style={{ width: `${100 / shown}%` }}>
              <span className={`tone-${toneOf(run.state)}`} style={{ height: `${(100 * seconds(run)) / longest}%` }} />
            </Link>
          );
        })}
      </div>
    </Card>
  );
}
