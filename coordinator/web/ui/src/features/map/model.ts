import type { MappedService } from "@proto/servicemap_pb";
import { layOut, place, type Place } from "../run/graph";
import { verdictOf } from "../services/health";

/** A service of the environment, or something else that one calls. */
export interface MapNode {
  id: string;
  name: string;
  kind: string;
  state: string;
  /** Of a peer in another environment. */
  environment?: string;
  /** Unset for a database, an external host, and a service of another environment or of a hidden tenant. */
  service?: MappedService;
}

export interface Call {
  from: string;
  to: string;
  /** The callee does not allow the call. */
  refused: boolean;
}

export interface ServiceGraph {
  nodes: MapNode[];
  calls: Call[];
}

export function buildGraph(services: MappedService[], environment: string): ServiceGraph {
  const nodes = new Map<string, MapNode>();
  for (const service of services)
    nodes.set(service.name, { id: service.name, name: service.name, kind: "service", state: verdictOf(service), service });
  const calls = new Map<string, Call>();
  for (const { name: from, calls: peers } of services) {
    for (const peer of peers) {
      const name = peer.service || peer.host || peer.name;
      const elsewhere = peer.environment === environment ? "" : peer.environment;
      // Each caller has its own databases. Callers share any other peer, unless it has a different state for them.
      const owner = peer.kind === "database" ? from : peer.state;
      const onMap = peer.service !== "" && !elsewhere && nodes.has(name);
      const to = onMap ? name : `${peer.kind} ${owner} ${name} ${elsewhere}`;
      if (!nodes.has(to)) nodes.set(to, { id: to, name, kind: peer.kind, state: verdictOf(peer), environment: elsewhere });
      if (to !== from) calls.set(`${from}>${to}`, { from, to, refused: peer.state === "refused" });
    }
  }
  return { nodes: [...nodes.values()], calls: [...calls.values()] };
}

export function subgraph({ nodes, calls }: ServiceGraph, ids: Set<string>): ServiceGraph {
  return { nodes: nodes.filter(({ id }) => ids.has(id)), calls: calls.filter(({ from, to }) => ids.has(from) && ids.has(to)) };
}

/** Returns a node, what it reaches within a number of calls, and what reaches it. */
export function neighborhood({ calls }: ServiceGraph, id: string, depth: number): Set<string> {
  const follow = (near: "from" | "to", far: "from" | "to") => {
    const found = new Set([id]);
    for (let step = 0; step < depth; step++) {
      const next = calls.filter((call) => found.has(call[near]) && !found.has(call[far]));
      if (next.length === 0) break;
      for (const call of next) found.add(call[far]);
    }
    return found;
  };
  return new Set([...follow("from", "to"), ...follow("to", "from")]);
}

const failing = ["down", "failing", "degraded", "failed", "unavailable", "refused"];

/** Reports whether a service is unhealthy, or cannot call one of its peers. */
export function hasProblem(service: MappedService): boolean {
  return [service, ...service.calls].some((each) => failing.includes(verdictOf(each)));
}

/** Places callers to the left of their callees. One call of each cycle points backwards. */
export function arrange({ nodes, calls }: ServiceGraph): Map<string, Place> {
  const callees = new Map(nodes.map(({ id }): [string, string[]] => [id, []]));
  for (const { from, to } of calls) callees.get(from)?.push(to);
  const called = new Set(calls.map(({ to }) => to));

  // A depth-first search finishes a callee before its caller, except where a call closes a cycle.
  const seen = new Set<string>();
  const finished = new Map<string, number>();
  const visit = (id: string) => {
    if (seen.has(id)) return;
    seen.add(id);
    callees.get(id)?.forEach(visit);
    finished.set(id, finished.size);
  };
  for (const { id } of nodes) if (!called.has(id)) visit(id);
  for (const { id } of nodes) visit(id);

  const needs = new Map(nodes.map(({ id }) => [id, new Set<string>()]));
  for (const { from, to } of calls) {
    const forward = (finished.get(from) ?? 0) > (finished.get(to) ?? 0);
    if (forward) needs.get(to)?.add(from);
    else needs.get(from)?.add(to);
  }
  const { columns, parents } = layOut(nodes.map(({ id }) => ({ id, needs: [...(needs.get(id) ?? [])] })));
  const places = place(columns, parents, Math.max(0, ...columns.map(({ length }) => length)));
  return new Map(Array.from(places, ([i, cell]) => [nodes[i]?.id ?? "", cell]));
}
