import type { Step } from "@proto/types_pb";

/** The steps that one matrix or sharded step expanded into. */
export interface Group {
  id: string;
  steps: Step[];
}

/** Replaces the steps of each matrix with one group. */
export function groupSteps(steps: Step[]): (Step | Group)[] {
  const heads: (Step | Group)[] = [];
  const groups = new Map<string, Group>(); // the steps of a computed matrix come last in their run
  for (const step of steps) {
    const known = groups.get(step.group);
    if (known) known.steps.push(step);
    else if (step.group === "") heads.push(step);
    else {
      const group = { id: step.group, steps: [step] };
      groups.set(group.id, group);
      heads.push(group);
    }
  }
  return heads;
}

/** Leaves out the steps that have only computed a matrix, which must not count as jobs that passed. */
export function jobsOf(steps: Step[]): Step[] {
  return steps.filter((step) => !step.expands || step.state !== "passed");
}

/** Returns the name that the steps of a group share before their combination, or else the group's ID. */
export function groupName({ id, steps }: Group): string {
  const words = steps[0]?.name.split(" ") ?? [];
  for (; words.length > 0; words.pop()) {
    const name = words.join(" ");
    if (steps.every((step) => step.name.startsWith(`${name} (`))) return name;
  }
  return id;
}

/** Returns the values at the end of a job's name, such as "ubuntu-latest, 22". The row of its group shows the rest. */
export function combinationName(name: string): string {
  return / \(([^()]+)\)$/.exec(name)?.[1] ?? name;
}

const urgency = [
  ["failed", "timed_out", "lost", "expired"],
  ["running", "preparing", "reporting", "canceling", "assigned"],
  ["blocked"],
  ["queued"],
  ["pending"],
  ["canceled", "not_run"],
  ["soft_failed"],
  ["passed"],
].flat();

/** Returns the state that most needs attention. */
export function groupState({ steps }: Group): string {
  const states = new Set(jobsOf(steps).map((step) => step.state));
  return urgency.find((state) => states.has(state)) ?? "skipped";
}
