import type { Run } from "@proto/types_pb";
import { Elapsed } from "@/components/Time";
import { sentence } from "@/lib/format";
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

/** Shows the time since a run's submission, without the pauses before manual retries. */
export function RunDuration({ run: { createdAt, finishedAt, idleSeconds } }: { run: Run }) {
  return <Elapsed of={{ startedAt: createdAt, finishedAt, idleSeconds }} />;
}
