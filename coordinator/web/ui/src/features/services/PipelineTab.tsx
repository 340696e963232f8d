import { useQuery } from "@connectrpc/connect-query";
import { ArrowRight, Package, Rocket } from "lucide-react";
import { Link } from "wouter";
import type { Service } from "@proto/hosting_pb";
import { type Pipeline, type PipelineRelease, type PipelineStage, type Promotion, PromotionService } from "@proto/promotions_pb";
import { SandboxService } from "@proto/sandboxes_pb";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { CommitLink, RunLink } from "@/components/Links";
import { Loaded } from "@/components/States";
import { Badge, Callout, StatusIcon, WithCode } from "@/components/Status";
import { Ago } from "@/components/Time";
import { PromoteDialog } from "@/features/promotions/PromoteDialog";
import { PromotionCard, PromotionList } from "@/features/promotions/PromotionCard";
import { Shipment } from "@/features/promotions/Shipment";
import { releaseNumber, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import { healthText } from "./health";
import { SandboxTable } from "./SandboxTable";

/** Returns the release before a stage, if it is newer than the stage's own and no promotion of it is open. */
function candidate({ stages, latest }: Pipeline, index: number): PipelineRelease | undefined {
  const stage = stages[index];
  const upstream = index === 0 ? latest : stages[index - 1]?.current;
  if (!stage?.inPipeline || !stage.tier) return undefined;
  const newest = Math.max(releaseNumber(stage.current?.name), ...stage.open.map(({ release }) => releaseNumber(release)));
  return releaseNumber(upstream?.name) > newest ? upstream : undefined;
}

export function PipelineTab({ pipeline, services }: { pipeline: Pipeline; services: Service[] }) {
  const { service, tenant, stages, latest } = pipeline;
  const sandboxes = useQuery(SandboxService.method.listSandboxes, { service }, live).data?.sandboxes ?? [];
  const promotions = useQuery(PromotionService.method.listPromotions, { service, limit: 50 }, live).data?.promotions ?? [];
  const ended = promotions.filter(({ done, sandbox }) => done && !sandbox).slice(0, 10);
  return (
    <>
      <ol className="pipeline-map" aria-label="Pipeline">
        {latest && <Build release={latest} />}
        {stages.map((stage, i) => (
          <Stage
            key={stage.environment}
            name={service}
            stage={stage}
            service={services.find(({ environment, sandbox }) => environment === stage.environment && !sandbox)}
            linked={stage.inPipeline && (i > 0 || latest !== undefined)}
          />
        ))}
      </ol>
      {!stages.some(({ inPipeline }) => inPipeline) && (
        <Callout tone="neutral" title="This service has no pipeline">
          <span>
            To promote each release through environments in order, add a line such as <code>pipeline: [beta, prod]</code> to its service
            file.
          </span>
        </Callout>
      )}
      {stages.flatMap(({ environment, open }, i) => {
        const release = candidate(pipeline, i)?.name;
        return [
          ...open.map((promotion) => <PromotionCard key={promotion.id} promotion={promotion} />),
          release && <Plan key={environment} tenant={tenant} service={service} environment={environment} release={release} />,
        ];
      })}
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

function ReleaseLine({ release: { name, commit, blocked }, verified }: { release: PipelineRelease; verified?: boolean }) {
  return (
    <div className="stage-release">
      <strong>{name}</strong>
      <CommitLink sha={commit} />
      {verified && <Badge tone="success">Verified</Badge>}
      {blocked && (
        <Badge tone="danger" title={blocked}>
          Blocked
        </Badge>
      )}
    </div>
  );
}

function Build({ release }: { release: PipelineRelease }) {
  return (
    <li className="stage tone-neutral" aria-label="Latest build">
      <h2 className="inline">
        <Package size={16} /> Latest build
      </h2>
      <ReleaseLine release={release} />
      <span className="meta">
        <Ago at={release.createdAt} />
        <RunLink run={release.run}>Open the run</RunLink>
      </span>
    </li>
  );
}

function Stage({ name, stage, service, linked }: { name: string; stage: PipelineStage; service: Service | undefined; linked: boolean }) {
  const { environment, tier, current, verified, hold, open, last } = stage;
  const setback = open.length === 0 && last && last.state !== "succeeded" ? [last] : [];
  return (
    <li className={`stage tone-${toneOf(service?.state ?? "")}`} aria-label={environment}>
      {linked && <ArrowRight className="stage-arrow" size={18} />}
      <h2 className="inline">
        <Link className="truncate" href={paths.environment({ service: name, environment })}>
          {environment}
        </Link>
        {tier && tier !== environment && <Badge>{words(tier)}</Badge>}
      </h2>
      {current ? <ReleaseLine release={current} verified={verified} /> : <div className="stage-release muted">Not deployed</div>}
      {service && (
        <span className="inline muted">
          <StatusIcon state={service.state} size={15} />
          {healthText(service)}
        </span>
      )}
      {!tier && (
        <Callout tone="warning">
          <WithCode text={`This environment does not exist. A cluster administrator can run \`slipway env create ${environment}\`.`} />
        </Callout>
      )}
      {[...open, ...setback].map((promotion) => (
        <Incoming key={promotion.id} promotion={promotion} />
      ))}
      {hold && (
        <Callout tone="warning" title="Automatic promotion is paused">
          <WithCode text={hold} />
        </Callout>
      )}
    </li>
  );
}

function Incoming({ promotion: { id, release, state, needsApproval } }: { promotion: Promotion }) {
  return (
    <Link className={`stage-promotion tone-${toneOf(state)}`} href={paths.promotion(id)}>
      <StatusIcon state={state} size={15} />
      <strong>{release}</strong>
      {needsApproval ? "Needs approval" : words(state)}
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
        operate && (
          <Button variant={plan.data?.verdict?.open ? "primary" : undefined} icon={Rocket} onClick={promote}>
            Promote
          </Button>
        )
      }
      padded
    >
      <Loaded query={plan}>{({ verdict, changes }) => <Shipment verdict={verdict} changes={changes} />}</Loaded>
      {dialog}
    </Card>
  );
}
