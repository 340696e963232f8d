import { create } from "@bufbuild/protobuf";
import { expect, test } from "@playwright/test";
import { MappedServiceSchema } from "@proto/servicemap_pb";
import { RunSchema } from "@proto/types_pb";
import { arrange, buildGraph, neighborhood } from "@/features/map/model";
import { groupByCommit } from "@/features/run/commits";

function graphOf(peers: Record<string, string[]>) {
  const call = (service: string) => ({ name: service, service, kind: "service", environment: "prod", state: "healthy" });
  const services = Object.entries(peers).map(([name, calls]) => create(MappedServiceSchema, { name, calls: calls.map(call) }));
  return buildGraph(services, "prod");
}

test("every service has a cell of its own, and no call stays in one column, also with cycles", () => {
  let seed = 1;
  const random = (limit: number) => (seed = (seed * 48271) % 2147483647) % limit;
  for (let size = 1; size <= 200; size += 7) {
    const peers = () => Array.from({ length: random(4) }, () => `s${random(size)}`);
    const graph = graphOf(Object.fromEntries(Array.from({ length: size }, (_, i) => [`s${i}`, peers()])));
    const places = arrange(graph);
    expect(new Set(Array.from(places.values(), ({ column, row }) => `${column} ${row}`)).size).toBe(size);
    expect(graph.calls.filter(({ from, to }) => places.get(from)?.column === places.get(to)?.column)).toEqual([]);
  }
});

test("a neighborhood has callers and callees, but not their other peers", () => {
  const graph = graphOf({ edge: ["web"], web: ["orders", "search"], orders: ["stock"], cron: ["stock"], stock: [], search: [] });
  expect([...neighborhood(graph, "orders", 1)].sort()).toEqual(["orders", "stock", "web"]);
  expect([...neighborhood(graph, "orders", Infinity)].sort()).toEqual(["edge", "orders", "stock", "web"]);
});

test("consecutive runs are grouped by commit, unless a client described them", () => {
  const run = (id: string, sha: string, unverified = false) => create(RunSchema, { id, sha, change: { unverified } });
  const groups = groupByCommit([
    run("0", "a"),
    run("1", "a"),
    run("2", "b"),
    run("3", "a", true),
    run("4", "a"),
    run("5", ""),
    run("6", ""),
  ]);
  expect(groups.map((group) => group.map(({ id }) => id))).toEqual([["0", "1"], ["2"], ["3"], ["4"], ["5"], ["6"]]);
});

test("callers share a peer that is not on the map", () => {
  expect(graphOf({ web: ["stock"], orders: ["stock"] }).nodes.map(({ name }) => name)).toEqual(["web", "orders", "stock"]);
});
