import { expect, test } from "@playwright/test";
import { layOut } from "@/features/run/graph";

test("steps follow their dependencies, and implied edges are omitted", () => {
  const needs = { publish: ["build", "test", "lint"], build: [], lint: [], test: ["build"] };
  const graph = layOut(Object.entries(needs).map(([id, list]) => ({ id, needs: list })));
  expect(graph).toEqual({ columns: [[1, 2], [3], [0]], parents: [[3, 2], [], [], [1]] });
});

test("steps are ordered so that parallel chains do not cross", () => {
  const needs = { a: [], b: [], afterB: ["b"], afterA: ["a"] };
  expect(layOut(Object.entries(needs).map(([id, list]) => ({ id, needs: list }))).columns).toEqual([
    [0, 1],
    [3, 2],
  ]);
});

test("finally steps come last", () => {
  const steps = [
    { id: "a", needs: [] },
    { id: "b", needs: ["a"] },
    { id: "c", needs: [] },
    { id: "report", needs: [], finally: true },
  ];
  expect(layOut(steps)).toEqual({ columns: [[0, 2], [1], [3]], parents: [[], [0], [], [1, 2]] });
});
