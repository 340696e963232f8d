import type { Step } from "@proto/types_pb";
import { isFailed } from "@/lib/states";
import { type Group, groupSteps } from "./groups";

/** How much of a matrix the list shows. Folded leaves out its passed and skipped steps. */
export type GroupView = "closed" | "folded" | "all";

export type StepRow = { id: string } & (
  | { kind: "heading"; text: string }
  | { kind: "step"; step: Step; grouped: boolean }
  | { kind: "group"; group: Group; open: boolean; next: GroupView }
  | { kind: "fold"; group: Group; steps: Step[] }
);

const isDone = ({ state }: Step) => state === "passed" || state === "skipped";

export const stepRow = (step: Step, grouped = false): StepRow => ({ kind: "step", id: step.id, step, grouped });

function groupRows(group: Group, selected: Step | undefined, chosen: GroupView | undefined): StepRow[] {
  const done = group.steps.filter(isDone);
  const others = group.steps.filter((step) => !isDone(step) && !isFailed(step.state));
  const kept = [...others, ...done.filter((step) => step === selected)];
  const view = chosen ?? (kept.length > 0 ? "folded" : "closed");
  const opened = others.length > 0 ? "folded" : "all";
  const head: StepRow = {
    kind: "group",
    id: `group ${group.id}`,
    group,
    open: view !== "closed",
    next: view === "closed" ? opened : "closed",
  };
  if (view === "closed") return [head];
  const hidden = done.filter((step) => step !== selected);
  if (view === "all" || hidden.length < 2) return [head, ...[...others, ...done].map((step) => stepRow(step, true))];
  return [head, ...kept.map((step) => stepRow(step, true)), { kind: "fold", id: `fold ${group.id}`, group, steps: hidden }];
}

/** Returns the rows of the step list: the failed steps, and then the others in the order of the workflow. */
export function stepRows(steps: Step[], selected: Step | undefined, views: ReadonlyMap<string, GroupView>): StepRow[] {
  const failed = steps.filter(({ state }) => isFailed(state)).map((step) => stepRow(step));
  const others = groupSteps(steps).flatMap((head) => {
    if (!("steps" in head)) return isFailed(head.state) ? [] : [stepRow(head)];
    return head.steps.every(({ state }) => isFailed(state)) ? [] : groupRows(head, selected, views.get(head.id));
  });
  if (failed.length === 0 || others.length === 0) return [...failed, ...others];
  return [
    { kind: "heading", id: "heading failed", text: "Failed" },
    ...failed,
    { kind: "heading", id: "heading others", text: "Other steps" },
    ...others,
  ];
}

/** Returns all steps in the order of the list, as if nothing were folded. */
export function listOrder(steps: Step[]): Step[] {
  const views = new Map(steps.map(({ group }): [string, GroupView] => [group, "all"]));
  return stepRows(steps, undefined, views).flatMap((row) => (row.kind === "step" ? [row.step] : []));
}
