import { useQuery } from "@connectrpc/connect-query";
import type { Run, Step } from "@proto/types_pb";
import { WorkflowService } from "@proto/views_pb";
import { count, shellWord } from "@/lib/format";

/** Shows the first line of what a step ran, and all of it on demand. */
export function StepCommand({ run, step }: { run: Run; step: Step }) {
  const { data } = useQuery(WorkflowService.method.getRunWorkflow, { run: run.id, step: step.id }, { staleTime: Infinity });
  const text = data && (data.script.trim() || data.command.map(shellWord).join(" "));
  if (!text) return null;
  const lines = text.split("\n");
  return (
    <details className="step-command">
      <summary>
        <span className="muted">Command</span>
        <code className="truncate">{lines[0]}</code>
        {lines.length > 1 && <small>{count(lines.length - 1, "more line")}</small>}
      </summary>
      <pre tabIndex={0}>{text}</pre>
    </details>
  );
}
