import { Boxes, SearchX } from "lucide-react";
import { Link, useParams } from "wouter";
import { type GetServiceMapResponse, type MappedService, ServiceMapService } from "@proto/servicemap_pb";
import { useWatch } from "@/api/watch";
import { TextFilter } from "@/components/Filters";
import { Options } from "@/components/Form";
import { Card, Page, Tabs } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { StatusBadge } from "@/components/Status";
import { count } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { CallGraph } from "./CallGraph";
import { buildGraph, hasProblem, neighborhood, type ServiceGraph, subgraph } from "./model";
import { Teams } from "./Teams";
import "./map.css";

/** Beyond this many services, the arrows of a whole environment are unreadable. */
const maxDrawn = 24;

const depths: [string, string][] = [
  ["", "Direct calls"],
  ["2", "Up to 2 calls away"],
  ["all", "Any distance"],
];

export default function MapPage() {
  const { environment = "" } = useParams();
  const query = useWatch(ServiceMapService.method.getServiceMap, { environment });
  return (
    <Page title="Service map" lead="The services of an environment, with their health, their releases and the peers that they call.">
      <Loaded query={query}>{(map) => <EnvironmentMap map={map} />}</Loaded>
    </Page>
  );
}

function EnvironmentMap({ map: { environment, environments, services } }: { map: GetServiceMapResponse }) {
  const [filter] = useFilters();
  const graph = buildGraph(services, environment);
  const focused = services.find(({ name }) => name === filter("focus"));
  const kept = { q: filter("q"), tenant: filter("tenant"), problems: filter("problems"), depth: filter("depth") };
  const href = (focus: string, to = environment) => paths.map(to, { ...kept, focus });
  const tabs = environments.map((name) => ({ href: href(filter("focus"), name), title: name, current: name === environment }));
  return (
    <>
      {tabs.length > 0 && <Tabs label="Environments" tabs={tabs} />}
      <Card>
        {focused ? (
          <Focus service={focused} environment={environment} graph={graph} href={href} />
        ) : services.length > 0 ? (
          <Overview services={services} graph={graph} href={href} />
        ) : (
          <Empty icon={Boxes} title="No services yet">
            <p>A service appears here with its first deployment.</p>
          </Empty>
        )}
      </Card>
    </>
  );
}

interface ViewProps {
  graph: ServiceGraph;
  href: (focus: string) => string;
}

function Overview({ services, graph, href }: ViewProps & { services: MappedService[] }) {
  const [filter, setFilters] = useFilters();
  const tenants = [...new Set(services.map(({ tenant }) => tenant))].sort();
  const chosen = services
    .filter(({ name }) => name.includes(filter("q").toLowerCase()))
    .filter(({ tenant }) => ["", tenant].includes(filter("tenant")))
    .filter((service) => !filter("problems") || hasProblem(service));
  const names = new Set(chosen.map(({ name }) => name));
  const drawn = new Set(chosen.length > maxDrawn ? [] : graph.calls.flatMap(({ from, to }) => (names.has(from) ? [from, to] : [])));
  const others = graph.nodes.filter(({ id }) => names.has(id) && !drawn.has(id));
  return (
    <>
      <div className="filters" role="search" aria-label="Filter services">
        <TextFilter label="Filter by name" value={filter("q")} onChange={(q) => setFilters({ q })} />
        {tenants.length > 1 && (
          <select aria-label="Tenant" value={filter("tenant")} onChange={(event) => setFilters({ tenant: event.target.value })}>
            <Options options={[["", "All tenants"], ...tenants]} />
          </select>
        )}
        <label className="inline">
          <input
            type="checkbox"
            checked={!!filter("problems")}
            onChange={(event) => setFilters({ problems: event.target.checked ? "1" : "" })}
          />
          Only with problems ({services.filter(hasProblem).length})
        </label>
      </div>
      {chosen.length === 0 && (
        <Empty icon={SearchX} title="No service matches">
          <p>Change or clear the filters.</p>
        </Empty>
      )}
      {chosen.length > maxDrawn && (
        <p className="map-note muted">
          {count(chosen.length, "service")}. Select one to see its calls, or filter to at most {maxDrawn}.
        </p>
      )}
      {drawn.size > 0 && <CallGraph graph={subgraph(graph, drawn)} href={href} />}
      <Teams nodes={others} graph={graph} href={href} />
    </>
  );
}

function Focus({ service, environment, graph, href }: ViewProps & { service: MappedService; environment: string }) {
  const [filter, setFilters] = useFilters();
  const depth = filter("depth") === "all" ? Infinity : Number(filter("depth")) || 1;
  return (
    <>
      <div className="filters map-focus">
        <Link href={href("")}>All services</Link>
        <h2>{service.name}</h2>
        <StatusBadge state={service.verdict?.state ?? service.state} />
        <select aria-label="Distance" value={filter("depth")} onChange={(event) => setFilters({ depth: event.target.value })}>
          <Options options={depths} />
        </select>
        <Link className="button" href={paths.environment({ service: service.name, environment })}>
          Open service
        </Link>
      </div>
      {service.verdict?.message && <p className="map-note muted">{service.verdict.message}</p>}
      <CallGraph graph={subgraph(graph, neighborhood(graph, service.name, depth))} focus={service.name} href={href} />
    </>
  );
}
