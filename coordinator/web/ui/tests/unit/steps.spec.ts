import { create } from "@bufbuild/protobuf";
import { expect, test } from "@playwright/test";
import { StepSchema } from "@proto/types_pb";
import { graphNodes } from "@/features/run/graphNodes";
import { listOrder, stepRows } from "@/features/run/stepRows";

const matrix = (group: string, states: string[], needs: string[] = []) =>
  states.map((state, i) => create(StepSchema, { id: `${group}-${i}`, name: `${group} (${i})`, group, state, needs }));

const steps = [
  ...matrix("unit", ["passed", "running", "passed", "failed", "queued", "queued"]),
  ...matrix("lint", ["passed", "passed"]),
  ...matrix("e2e", ["timed_out", "failed"], ["lint-0", "lint-1"]),
];

test("the list has the failures of every matrix first, and folds only what has passed", () => {
  expect(stepRows(steps, undefined, new Map()).map(({ id }) => id)).toEqual([
    ...["heading failed", "unit-3", "e2e-0", "e2e-1"],
    ...["heading others", "group unit", "unit-1", "unit-4", "unit-5", "fold unit", "group lint"],
  ]);
  expect(listOrder(steps)).toHaveLength(steps.length);
});

test("the graph folds a matrix by state, and keeps its edges", () => {
  expect(graphNodes(steps).map(({ name, size, first, needs }) => [name, size, first.state, ...needs].join(" "))).toEqual([
    "unit 2 passed",
    "unit (1) 1 running",
    "unit (3) 1 failed",
    "unit 2 queued",
    "lint 2 passed",
    "e2e (0) 1 timed_out lint-0",
    "e2e (1) 1 failed lint-0",
  ]);
});
