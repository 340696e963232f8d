import type { Run } from "@proto/types_pb";
import { duration, elapsed, sentence } from "@/lib/format";
import { useNow } from "@/lib/hooks";
import { isFailed } from "@/lib/states";
import "./list.css";

function causeText({ failure, waitReason, state, message }: Run): string {
  if (failure) {
    const others = failure.otherSteps > 0 ? ` (and ${failure.otherSteps} more)` : "";
    return `${failure.step}: ${failure.message || failure.reason.replaceAll("_", " ")}${others}`;
  }
  if (waitReason) return `Waiting: ${waitReason.message}`;
  return isFailed(state) ? sentence(message) : "";
}

/** Names the failed step of a listed run and its reason, or says why the run waits. */
export function RunCause({ run }: { run: Run }) {
  const text = causeText(run);
  return text && <span className={`run-cause tone-${run.waitReason && !run.failure ? "warning" : "danger"}`}>{text}</span>;
}

/** Shows how long a run's steps have been at work. A wait of at least `minWait` seconds follows it. */
export function RunDuration({ run, minWait = 10 }: { run: Run; minWait?: number }) {
  const { createdAt, finishedAt, workingSince, durationSeconds = 0 } = run;
  const now = useNow(finishedAt ? 0 : 1000);
  const worked = durationSeconds + Math.max(0, elapsed({ startedAt: workingSince }, now) ?? 0);
  const waited = (elapsed({ startedAt: createdAt, finishedAt }, now) ?? 0) - worked;
  return (
    <span className="numeric">
      {duration(worked)}
      {waited >= minWait && <span className="muted"> + {duration(waited)} waiting</span>}
    </span>
  );
}
