import { createClient } from "@connectrpc/connect";
import { useQuery } from "@tanstack/react-query";
import { type ReportProblem, ResultService } from "@proto/results_pb";
import type { Run } from "@proto/types_pb";
import { transport } from "@/api/client";
import { Callout } from "@/components/Status";
import { isFailed, isFinished, type Tone } from "@/lib/states";
import "./reports.css";

export const resultClient = createClient(ResultService, transport);

/** Loads the reports of a run, and again whenever one of its steps or attempts finishes. */
export function useReports<T>(run: Run, key: unknown[], load: (signal: AbortSignal) => Promise<T>) {
  const finished = run.steps.flatMap((step) => [step, ...step.attempts]).filter(({ state }) => isFinished(state)).length;
  return useQuery<T>({
    queryKey: [run.id, ...key, finished, run.state],
    queryFn: ({ signal }) => load(signal),
    placeholderData: (previous, query) => (query?.queryKey[0] === run.id ? previous : undefined),
  });
}

export function useAnnotations(run: Run) {
  return useReports(run, ["annotations"], (signal) => resultClient.listAnnotations({ run: run.id }, { signal }));
}

export function failedSteps({ steps }: Run): Set<string> {
  return new Set(steps.filter(({ state }) => isFailed(state)).map(({ id }) => id));
}

const tones: Record<string, Tone> = { error: "danger", warning: "warning", success: "success" };

export const annotationTone = (level: string): Tone => tones[level] ?? "neutral";

const maxProblems = 20;

export function ReportProblems({ problems }: { problems: ReportProblem[] }) {
  if (problems.length === 0) return null;
  return (
    <Callout tone="warning" title="Some reports are missing">
      <ul className="report-text">
        {problems.slice(0, maxProblems).map(({ step, attempt, message }, index) => (
          <li key={index}>{`${step}#${attempt}: ${message}`}</li>
        ))}
        {problems.length > maxProblems && <li>{problems.length - maxProblems} more</li>}
      </ul>
    </Callout>
  );
}
