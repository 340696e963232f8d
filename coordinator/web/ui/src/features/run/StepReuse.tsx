import { Link } from "wouter";
import type { Run, Step } from "@proto/types_pb";
import { Callout } from "@/components/Status";
import { duration, sentence, shortId } from "@/lib/format";
import { paths } from "@/lib/paths";

/** Says where the result of a step with skip_if_passed is from, or why the step executed. */
export function StepReuse({ step }: { step: Step }) {
  if (!step.reuse) return null;
  const { from, miss, notSaved } = step.reuse;
  if (from) {
    return (
      <Callout tone="success" title={`Reused a result, which saved ${duration(from.seconds)}`}>
        <span>
          The step passed with the same inputs in{" "}
          <Link href={paths.step(from.run, step.id, { attempt: from.attempt })}>run {from.runName || shortId(from.run)}</Link>. The log,
          outputs and artifacts are from that run.
        </span>
      </Callout>
    );
  }
  return (
    <Callout tone="neutral">
      <span>No result reused: {miss}</span>
      {notSaved && <span>{sentence(`later runs cannot reuse this result: ${notSaved}`)}</span>}
    </Callout>
  );
}

/** Counts the steps of a run that have a reused result. */
export function reusedSteps(run: Run): number {
  return run.steps.filter((step) => step.reuse?.from).length;
}
