import { useQuery } from "@connectrpc/connect-query";
import { ArrowRight, Package, Rocket } from "lucide-react";
import { Link } from "wouter";
import { HostingService, type Service } from "@proto/hosting_pb";
import { type Attention, OverviewService, type ServiceBuild } from "@proto/overview_pb";
import { type Pipeline, type PipelineRelease, type PipelineStage, type Promotion, PromotionService } from "@proto/promotions_pb";
import { SandboxService } from "@proto/sandboxes_pb";
import type { ChangeSummary } from "@proto/types_pb";
import { live } from "@/api/client";
import { useWatch } from "@/api/watch";
import { useAccess } from "@/app/session";
import { Change } from "@/components/Change";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { CommitLink, OutsideLink, RunLink } from "@/components/Links";
import { Loaded } from "@/components/States";
import { Badge, Callout, StatusIcon } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { promotionState } from "@/features/promotions/Actions";
import { GuardedButton } from "@/features/promotions/Guarded";
import { PromoteDialog } from "@/features/promotions/PromoteDialog";
import { PromotionCard, PromotionList } from "@/features/promotions/PromotionCard";
import { RefBadge } from "@/features/promotions/RefBadge";
import { Shipment } from "@/features/promotions/Shipment";
import { count, sentence, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import { AttentionCard } from "./Attention";
import { Builds } from "./Builds";
import { healthText, verdictOf } from "./health";
import { useOverview } from "./overview";
import { Parts } from "./Parts";
import { releaseColumn } from "./ReleasesTab";
import { resultColumns } from "./Results";
import { RollbackButton } from "./RollbackDialog";
import { SandboxTable } from "./SandboxTable";
import { TrafficCharts } from "./TrafficCharts";
import { useTraffic } from "./useTraffic";

function isDecision({ kind, actions }: Attention): boolean {
  return kind === "approval" && actions.every((action) => ["approve", "reject", "cancel"].includes(action.kind) || action.refusal);
}

export function PipelineTab({ pipeline, services }: { pipeline: Pipeline; services: Service[] }) {
  const { service, tenant, stages, latest } = pipeline;
  const { operate } = useAccess(tenant);
  const attention = useWatch(OverviewService.method.listAttention, { service }).data?.items ?? [];
  const { builds = [], environments = [] } = useOverview(pipeline) ?? {};
  const sandboxes = useQuery(SandboxService.method.listSandboxes, { service }, live).data?.sandboxes ?? [];
  const releases = useQuery(HostingService.method.listReleases, { service, limit: 5 }, live).data?.releases ?? [];
  const promotions = useQuery(PromotionService.method.listPromotions, { service, limit: 50 }, live).data?.promotions ?? [];
  const ended = promotions.filter(({ done, sandbox }) => done && !sandbox).slice(0, 5);
  // Each action appears once: what needs attention has its buttons at the top.
  const offered = (environment: string, ...kinds: string[]) =>
    attention.some((item) => item.environment === environment && item.actions.some(({ kind }) => kinds.includes(kind)));
  // The card of a promotion that only needs a decision replaces its row.
  const approvals = stages
    .flatMap(({ open }) => open)
    .filter(({ id }) => attention.some((item) => item.promotion?.id === id && isDecision(item)));
  const hasCard = (item: Attention) => isDecision(item) && approvals.some(({ id }) => id === item.promotion?.id);
  return (
    <>
      <AttentionCard items={attention.filter((item) => !hasCard(item))} />
      <ol className="pipeline-map" aria-label="Pipeline">
        {latest && <Build release={latest} change={releases.find(({ name }) => name === latest.name)?.change} build={builds[0]} />}
        {stages.map((stage, i) => {
          const overview = environments.find(({ environment }) => environment === stage.environment);
          return (
            <Stage
              key={stage.environment}
              name={service}
              stage={stage}
              service={services.find(({ environment, sandbox }) => environment === stage.environment && !sandbox)}
              linked={stage.inPipeline && (i > 0 || latest !== undefined)}
              rollbackRefusal={operate && stage.current && !offered(stage.environment, "rollback") ? overview?.rollbackRefusal : undefined}
            />
          );
        })}
      </ol>
      {!stages.some(({ inPipeline }) => inPipeline) && (
        <Callout tone="neutral" title="This service has no pipeline">
          <span>
            To promote each release through environments in order, add a line such as <code>pipeline: [beta, prod]</code> to its service
            file.
          </span>
        </Callout>
      )}
      {stages.flatMap(({ environment, open, next }) => [
        ...open
          .filter(({ overtakenBy }) => !overtakenBy)
          .map((promotion) => (
            <PromotionCard
              key={promotion.id}
              promotion={promotion}
              readOnly={promotion.state === "waiting" && !approvals.includes(promotion)}
            />
          )),
        next && !offered(environment, "resume", "retry") && (
          <Plan key={environment} tenant={tenant} service={service} environment={environment} release={next.name} />
        ),
      ])}
      {releases.length > 0 && (
        <Card title="Latest releases" actions={<Link href={paths.service(service, "releases")}>All releases</Link>}>
          <Table rows={releases} rowKey={({ id }) => id} columns={[releaseColumn(pipeline), ...resultColumns(stages)]} />
        </Card>
      )}
      <Builds service={service} builds={builds} />
      <Parts name={service} tenant={tenant} overviews={environments} services={services} />
      {sandboxes.length > 0 && (
        <Card title="Sandboxes">
          <SandboxTable sandboxes={sandboxes} />
        </Card>
      )}
      {ended.length > 0 && (
        <Card title="Recent promotions">
          <PromotionList promotions={ended} />
        </Card>
      )}
    </>
  );
}

function ReleaseLine({ release, change, verified }: { release: PipelineRelease; change: ChangeSummary | undefined; verified?: boolean }) {
  const { name, commit, blocked, failure } = release;
  return (
    <>
      <div className="stage-release">
        <strong>{name}</strong>
        <CommitLink sha={commit} />
        <RefBadge name={release.ref} />
        {verified && <Badge tone="success">Verified</Badge>}
        {blocked && (
          <Badge tone="danger" title={blocked}>
            Blocked
          </Badge>
        )}
      </div>
      <Change change={change} />
      {failure && <span className="release-failure">{sentence(failure)}</span>}
    </>
  );
}

/** Shows the newest release, and a later build that is running or has given none. */
function Build({
  release,
  change,
  build,
}: {
  release: PipelineRelease;
  change: ChangeSummary | undefined;
  build: ServiceBuild | undefined;
}) {
  const later = build && !build.release && build.run && build.run.id > release.run ? build.run : undefined;
  const state = build?.error ? "failed" : (later?.state ?? "");
  return (
    <li className={`stage tone-${later ? toneOf(state) : "neutral"}`} aria-label="Latest build">
      <h2 className="inline">
        <Package size={16} /> Latest build
      </h2>
      <ReleaseLine release={release} change={change} />
      <span className="meta">
        <Ago at={release.createdAt} />
        <RunLink run={release.run}>Open the run</RunLink>
      </span>
      {later && (
        <Link className={`stage-promotion tone-${toneOf(state)}`} href={paths.run(later.id)}>
          <StatusIcon state={state} size={15} />
          <strong>Newer build</strong>
          {build?.error ? "No release" : words(state)}
        </Link>
      )}
    </li>
  );
}

interface StageProps {
  name: string;
  stage: PipelineStage;
  service: Service | undefined;
  linked: boolean;
  /** Without one, the stage has no button. */
  rollbackRefusal: string | undefined;
}

function Stage({ name, stage, service, linked, rollbackRefusal }: StageProps) {
  const { environment, tier, current, verified, hold, open, last, inPipeline } = stage;
  const setback = open.length === 0 && last && !["succeeded", "superseded"].includes(last.state) ? [last] : [];
  const overtaken = open.filter(({ overtakenBy }) => overtakenBy).length;
  const traffic = useTraffic(service);
  const state = service ? verdictOf(service) : "";
  return (
    <li className={`stage tone-${toneOf(state)}`} aria-label={environment}>
      {linked && <ArrowRight className="stage-arrow" size={18} />}
      <h2 className="inline">
        <Link className="truncate" href={paths.environment({ service: name, environment })}>
          {environment}
        </Link>
        {tier && tier !== environment && <Badge>{words(tier)}</Badge>}
        {hold && inPipeline && (
          <Badge tone="warning" title={sentence(hold)}>
            On hold
          </Badge>
        )}
      </h2>
      {current ? (
        <ReleaseLine release={current} change={service?.current?.change} verified={verified && state !== "failing"} />
      ) : (
        <div className="stage-release muted">{tier ? "Not deployed" : "The environment does not exist"}</div>
      )}
      {service && (
        <span className="inline muted">
          <StatusIcon state={state} size={15} />
          {healthText(service)}
        </span>
      )}
      {state === "failing" && <strong className="release-failure">{service?.verdict?.message}</strong>}
      <TrafficCharts target={{ service: name, environment }} traffic={traffic} />
      {service && <OutsideLink url={service.url} />}
      {[...open.filter(({ overtakenBy }) => !overtakenBy), ...setback].map((promotion) => (
        <Incoming key={promotion.id} promotion={promotion} />
      ))}
      {overtaken > 0 && (
        <details className="overtaken">
          <summary>{count(overtaken, "older release")} waiting</summary>
          {open.map((promotion) => promotion.overtakenBy && <Incoming key={promotion.id} promotion={promotion} />)}
        </details>
      )}
      {rollbackRefusal !== undefined && (
        <div className="actions">
          <RollbackButton target={{ service: name, environment }} refusal={rollbackRefusal} />
        </div>
      )}
    </li>
  );
}

function Incoming({ promotion }: { promotion: Promotion }) {
  const { id, release, state } = promotion;
  return (
    <Link className={`stage-promotion tone-${toneOf(state)}`} href={paths.promotion(id)}>
      <StatusIcon state={state} size={15} />
      <strong>{release}</strong>
      <RefBadge name={promotion.ref} />
      {promotionState(promotion)}
    </Link>
  );
}

/** Shows what promoting a release would need and ship. */
function Plan({ tenant, ...target }: { tenant: string; service: string; environment: string; release: string }) {
  const { service, environment, release } = target;
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const plan = useQuery(PromotionService.method.planPromotion, target, live);
  const promote = () => open(<PromoteDialog service={service} release={release} environments={[environment]} onClose={close} />);
  return (
    <Card
      title={`Next for ${environment}: ${release}`}
      lead="No promotion of this release is open."
      actions={
        operate &&
        plan.data && (
          <GuardedButton
            variant={plan.data.verdict?.open ? "primary" : undefined}
            icon={Rocket}
            refusal={plan.data.canBreakGlass ? "" : plan.data.refusal}
            onClick={promote}
          >
            Promote
          </GuardedButton>
        )
      }
      padded
    >
      <Loaded query={plan}>{({ verdict, changes }) => <Shipment verdict={verdict} changes={changes} />}</Loaded>
      {dialog}
    </Card>
  );
}
