import { Link } from "wouter";
import type { Run, Step } from "@proto/types_pb";
import { useAccess } from "@/app/session";
import { CopyButton } from "@/components/Button";
import { Callout } from "@/components/Status";
import { shortId } from "@/lib/format";
import { paths } from "@/lib/paths";
import { stepRef } from "./dialogs";

/** Shows the command that reproduces a failed step. */
export function ShellCommand({ run, step }: { run: Run; step: Step }) {
  if (!useAccess(run.tenant).operate || !step.debuggable) return null;
  const command = `slipway step shell ${stepRef(run, step)}`;
  return (
    <div className="shell-command">
      <span className="muted">Debug</span>
      <code>{command}</code>
      <CopyButton text={command} label="Copy the shell command" />
    </div>
  );
}

/** Links a debug run to its original, names what it lacks, and says whether it runs the step's command. */
export function DebugNotice({ run: { debug, steps, manualInputs } }: { run: Run }) {
  if (!debug) return null;
  const start = manualInputs[0];
  return (
    <Callout tone="neutral" title="Debug run">
      <span>
        It repeats a step of <Link href={paths.step(debug.run, steps[0]?.id ?? "")}>{debug.runName || shortId(debug.run)}</Link> for a
        shell, saves nothing and counts for no check.
        {debug.lacks.length > 0 && ` It lacks ${debug.lacks.join(", ")}.`}
        {start && ` Its user ${start.what}.`}
      </span>
    </Callout>
  );
}
