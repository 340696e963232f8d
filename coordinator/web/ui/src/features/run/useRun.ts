import { useCallback, useEffect, useState } from "react";
import type { Run, Step } from "@proto/types_pb";
import { isTransient, runClient } from "@/api/client";
import { backoff, longPoll, pause } from "@/api/poll";
import type { Interval } from "@/lib/format";
import { isActive, isFailed } from "@/lib/states";

/** Wait reasons are not replicated, so a change of one does not end a long poll. */
const waitWhileQueued = 2;

/** How many versions of the steps are offered as a base. Behind a load balancer, each coordinator knows only its own. */
const keptVersions = 8;

/** The steps of an earlier response. */
interface KnownSteps {
  version: string;
  steps: Step[];
}

/** Returns all steps of a run, of which a response may have only the changed ones. */
function allSteps(changed: Step[], base: KnownSteps | undefined): Step[] {
  if (!base) return changed;
  const byId = new Map(changed.map((step) => [step.id, step]));
  return base.steps.map((step) => byId.get(step.id) ?? step);
}

/** Follows a run, through coordinator failures, for as long as the component is mounted. */
export function useRun(id: string): { run: Run | undefined; error: unknown; retry: () => void } {
  const [state, setState] = useState<{ run?: Run; error?: unknown }>({});
  const [round, setRound] = useState(0);
  useEffect(() => {
    const controller = new AbortController();
    const { signal } = controller;
    const stopped = () => signal.aborted;
    const follow = async () => {
      let index = "";
      let queued = false;
      let known: KnownSteps[] = [];
      for (let failures = 0; !stopped();) {
        try {
          const request = { run: id, index, knownSteps: known.map(({ version }) => version) };
          const longest: number = queued ? waitWhileQueued : Infinity;
          const response =
            index === ""
              ? await runClient.watchRun(request, { signal, timeoutMs: 30_000 })
              : await longPoll(signal, (wait, options) =>
                  runClient.watchRun({ ...request, waitSeconds: Math.min(wait, longest) }, options),
                );
          if (!response?.run) continue;
          const base = known.find(({ version }) => version === response.stepsBase);
          const steps = allSteps(response.run.steps, base);
          if (response.stepsVersion) known = [{ version: response.stepsVersion, steps }, ...known].slice(0, keptVersions);
          if (response.changed || queued) setState({ run: { ...response.run, steps } });
          index = response.index;
          queued = steps.some((step) => step.state === "queued");
          failures = 0;
          await pause(50 + steps.length / 4, signal);
        } catch (error) {
          if (stopped()) return;
          if (known.length > 0 && !isTransient(error)) {
            known = []; // during an upgrade, a coordinator of the previous release refuses the field
            continue;
          }
          setState((before) => ({ ...before, error }));
          if (!isTransient(error)) return;
          index = "";
          await pause(backoff(failures++), signal);
        }
      }
    };
    void follow();
    return () => controller.abort();
  }, [id, round]);
  return { run: state.run, error: state.error, retry: useCallback(() => setRound((n) => n + 1), []) };
}

/** Returns the step that a visitor most likely came for. */
export function stepOfInterest({ steps }: Run): Step | undefined {
  return (
    steps.find((step) => isFailed(step.state)) ??
    steps.find((step) => isActive(step.state)) ??
    steps.find((step) => step.state === "blocked" || step.state === "queued") ??
    steps.findLast((step) => step.attempts.length > 0 && !step.finally) ??
    steps.find((step) => !step.expands) ??
    steps[0]
  );
}

/** Returns the interval that every view shows as a step's duration: that of its current attempt, if it has one. */
export function stepInterval(step: Step): Interval {
  const attempt = step.attempts.at(-1);
  return attempt?.generation === step.generation ? attempt : step;
}

export function stepName(step: Step): string {
  return step.name || step.id;
}
