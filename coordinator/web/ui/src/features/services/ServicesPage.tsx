import { Boxes, Plus, SearchX } from "lucide-react";
import { Link } from "wouter";
import { HostingService, type Service } from "@proto/hosting_pb";
import { type Pipeline, type PipelineStage, PromotionService, type ReleaseFailure } from "@proto/promotions_pb";
import { useWatch } from "@/api/watch";
import { useSession } from "@/app/session";
import { Snippet } from "@/components/Button";
import { TextFilter } from "@/components/Filters";
import { Options } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { OutsideLink, RunLink } from "@/components/Links";
import { Empty, Loaded } from "@/components/States";
import { Callout, StatusIcon, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { promotionState } from "@/features/promotions/Actions";
import { count, sentence, shortId } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed } from "@/lib/states";
import { healthText, verdictOf } from "./health";
import "./services.css";

interface Row {
  name: string;
  tenant: string;
  /** By environment, without sandboxes. */
  deployed: Map<string, Service>;
  stages: PipelineStage[];
  sandboxes: number;
}

/** A service has a row from its first release on, also before any deployment. */
function gridRows(services: Service[], pipelines: Pipeline[]): Row[] {
  const rows = new Map<string, Row>();
  const row = (name: string, tenant: string) => {
    const found = rows.get(name) ?? { name, tenant, deployed: new Map<string, Service>(), stages: [], sandboxes: 0 };
    rows.set(name, found);
    return found;
  };
  for (const service of services) {
    if (service.sandbox) row(service.name, service.tenant).sandboxes++;
    else row(service.name, service.tenant).deployed.set(service.environment, service);
  }
  for (const { service, tenant, stages } of pipelines) row(service, tenant).stages = stages;
  return [...rows.values()].sort((a, b) => a.name.localeCompare(b.name));
}

export default function ServicesPage() {
  const { tenants } = useSession();
  const [filter, setFilters] = useFilters();
  const tenant = filter("tenant");
  const list = useWatch(HostingService.method.listServices, { tenant, sandboxes: true });
  const { pipelines = [], failures = [] } = useWatch(PromotionService.method.listPipelines, { tenant }).data ?? {};
  return (
    <Page
      title="Services"
      lead="The release that each environment runs."
      actions={
        tenants.some(({ role }) => role !== "viewer") && (
          <Link className="button primary" href="/new-service">
            <Plus size={15} />
            New service
          </Link>
        )
      }
    >
      {failures.map((failure) => (
        <NoRelease key={failure.run} failure={failure} />
      ))}
      <Card>
        <div className="filters" role="search" aria-label="Filter services">
          <TextFilter label="Filter by name" value={filter("q")} onChange={(q) => setFilters({ q })} />
          {tenants.length > 1 && (
            <select aria-label="Tenant" value={tenant} onChange={(event) => setFilters({ tenant: event.target.value })}>
              <Options options={[["", "All tenants"], ...tenants.map((each) => each.tenant)]} />
            </select>
          )}
        </div>
        <Loaded query={list}>
          {({ services, environments }) => {
            const all = gridRows(services, pipelines);
            if (all.length === 0) return <FirstService environment={environments[0]} />;
            const rows = all.filter(({ name }) => name.includes(filter("q").toLowerCase()));
            if (rows.length > 0) return <Grid rows={rows} environments={environments} />;
            return (
              <Empty icon={SearchX} title="No service matches">
                <p>Change or clear the filter.</p>
              </Empty>
            );
          }}
        </Loaded>
      </Card>
    </Page>
  );
}

function NoRelease({ failure: { repo, run, error } }: { failure: ReleaseFailure }) {
  return (
    <Callout tone="danger" title={`The latest build of ${repo} produced no release`}>
      <span className="pre-wrap">
        <WithCode text={sentence(error)} />
      </span>
      <RunLink run={run}>Open run {shortId(run)}</RunLink>
    </Callout>
  );
}

function FirstService({ environment }: { environment: string | undefined }) {
  return (
    <Empty icon={Boxes} title="No services yet">
      {!environment && (
        <>
          <p>Services run in environments. A cluster administrator creates the first one:</p>
          <Snippet text="slipway env create beta --tier staging" />
        </>
      )}
      <p>
        Describe a service in <code>.slipway/service.yaml</code>, then deploy an image:
      </p>
      <Snippet text={`slipway deploy ${environment ?? "beta"} --image IMAGE --wait`} />
    </Empty>
  );
}

function Grid({ rows, environments }: { rows: Row[]; environments: string[] }) {
  const stageOf = (row: Row, environment: string) => row.stages.find((stage) => stage.environment === environment);
  const used = environments.filter((environment) => rows.some((row) => row.deployed.has(environment) || stageOf(row, environment)));
  return (
    <div className="service-grid">
      <Table
        rows={rows}
        rowKey={({ name }) => name}
        columns={[
          {
            title: "Service",
            cell: ({ name, tenant, sandboxes }) => (
              <div className="lines">
                <Link href={paths.service(name)}>
                  <strong>{name}</strong>
                </Link>
                <small>
                  {tenant}
                  {sandboxes > 0 && ` · ${count(sandboxes, "sandbox", "sandboxes")}`}
                </small>
              </div>
            ),
          },
          ...used.map((environment) => ({
            title: environment,
            cell: (row: Row) => <Cell service={row.deployed.get(environment)} stage={stageOf(row, environment)} />,
          })),
        ]}
      />
    </div>
  );
}

function Cell({ service, stage }: { service: Service | undefined; stage: PipelineStage | undefined }) {
  const setback = stage?.last && isFailed(stage.last.state) ? stage.last : undefined;
  const next = stage?.open.find(({ overtakenBy }) => !overtakenBy) ?? setback;
  return (
    <div className="service-cell">
      {service ? (
        <Link href={paths.environment({ service: service.name, environment: service.environment })} title={service.verdict?.message}>
          <StatusIcon state={verdictOf(service)} />
          <strong>{service.release || service.latest?.release}</strong>
          <span className="muted">· {healthText(service)}</span>
        </Link>
      ) : (
        <span className="muted">Not deployed</span>
      )}
      {service?.url && (
        <small>
          <OutsideLink url={service.url} />
        </small>
      )}
      {next && (
        <small>
          <Link href={paths.promotion(next.id)}>
            {next.release}: {promotionState(next).toLowerCase()}
          </Link>
        </small>
      )}
      {!next && stage?.hold && stage.inPipeline && <small title={stage.hold}>On hold</small>}
    </div>
  );
}
