import type { Step } from "@proto/types_pb";
import { isActive, isFailed } from "@/lib/states";
import type { GraphStep } from "./graph";
import { groupName, groupSteps } from "./groups";

/** A step, or the steps of a matrix that are in the same state. */
export interface GraphNode extends GraphStep {
  name: string;
  first: Step;
  size: number;
}

const standsOut = ({ state, expands }: Step) =>
  isFailed(state) || isActive(state) || state === "soft_failed" || state === "blocked" || expands;

/** Folds the steps of each matrix by state, except those that a visitor looks for. */
export function graphNodes(steps: Step[]): GraphNode[] {
  const sets: { name: string; steps: Step[] }[] = [];
  for (const head of groupSteps(steps)) {
    const members = "steps" in head ? head.steps : [head];
    const name = "steps" in head ? groupName(head) : "";
    const byState = new Map<string, Step[]>();
    for (const step of members) {
      const alike = standsOut(step) ? undefined : byState.get(step.state);
      if (alike) alike.push(step);
      else {
        const set = { name, steps: [step] };
        sets.push(set);
        if (!standsOut(step)) byState.set(step.state, set.steps);
      }
    }
  }
  const nodeOf = new Map(sets.flatMap((set) => set.steps.map(({ id }) => [id, set.steps[0]?.id ?? id] as const)));
  return sets.flatMap(({ name, steps: members }) => {
    const [first] = members;
    if (!first) return [];
    const needs = new Set<string>();
    for (const step of members) for (const id of step.needs) needs.add(nodeOf.get(id) ?? id);
    needs.delete(first.id);
    const title = members.length > 1 ? name : first.name || first.id;
    return [{ id: first.id, needs: [...needs], finally: first.finally, name: title, first, size: members.length }];
  });
}
