import { useQuery } from "@connectrpc/connect-query";
import { CloudOff, Ellipsis, RotateCw, Scaling } from "lucide-react";
import type { ComponentType } from "react";
import { Link, useParams } from "wouter";
import { HostingService } from "@proto/hosting_pb";
import { type EnvironmentOverview, OverviewService } from "@proto/overview_pb";
import type { Pipeline } from "@proto/promotions_pb";
import { isNotFound, live } from "@/api/client";
import { useWatch } from "@/api/watch";
import { useAccess } from "@/app/session";
import { Button, Snippet } from "@/components/Button";
import { Cause } from "@/components/Cause";
import { Change } from "@/components/Change";
import { useDialog } from "@/components/Dialog";
import { Card, Facts } from "@/components/Layout";
import { CommitLink, OutsideLink } from "@/components/Links";
import { Menu, MenuItem } from "@/components/Menu";
import { Empty, Loaded, NotFound } from "@/components/States";
import { Badge, Callout, StatusBadge, WithCode } from "@/components/Status";
import { Ago } from "@/components/Time";
import { refusalText } from "@/features/promotions/Guarded";
import { PromotionList } from "@/features/promotions/PromotionCard";
import { actorName, shortImage } from "@/lib/format";
import { paths, type ServiceKey } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import { AttentionCard } from "./Attention";
import { automationFacts } from "./Automation";
import { Certificates } from "./Certificates";
import { Configuration } from "./Configuration";
import { Data } from "./Data";
import { RestartDialog, ScaleDialog } from "./dialogs";
import { instancesText, verdictOf } from "./health";
import { History } from "./History";
import { Instances } from "./Instances";
import { Logs } from "./Logs";
import { Monitoring } from "./Monitoring";
import { OutdatedSecrets } from "./OutdatedSecrets";
import { useOverview } from "./overview";
import { Processes } from "./Processes";
import { RollbackButton } from "./RollbackDialog";
import { Rollout } from "./Rollout";
import type { SectionProps } from "./section";
import { TrafficCharts } from "./TrafficCharts";
import { useTraffic } from "./useTraffic";
import { Warnings } from "./Warnings";

/** The sections at /services/SERVICE/environments/ENVIRONMENT/ID. */
export const sections: { id: string; title: string; view: ComponentType<SectionProps> }[] = [
  { id: "", title: "Status", view: Instances },
  { id: "processes", title: "Processes and jobs", view: Processes },
  { id: "monitoring", title: "Monitoring", view: Monitoring },
  { id: "logs", title: "Logs", view: Logs },
  { id: "data", title: "Data", view: Data },
  { id: "https", title: "HTTPS", view: Certificates },
  { id: "history", title: "History", view: History },
  { id: "config", title: "Configuration", view: Configuration },
];

export function EnvironmentTab({ target, pipeline }: { target: ServiceKey; pipeline: Pipeline }) {
  const { section = "" } = useParams<{ section?: string }>();
  const query = useWatch(HostingService.method.getService, target);
  const current = sections.find(({ id }) => id === section);
  const open = target.sandbox ? [] : (pipeline.stages.find(({ environment }) => environment === target.environment)?.open ?? []);
  const overview = useOverview(pipeline)?.environments.find(({ environment }) => !target.sandbox && environment === target.environment);
  const attention = useQuery(OverviewService.method.listAttention, { service: target.service }, { ...live, enabled: !target.sandbox });
  // The overview shows the health and the rollout itself, and has the button that rolls back.
  const items = (attention.data?.items ?? [])
    .filter(
      ({ environment, kind }) =>
        !target.sandbox && environment === target.environment && !["unhealthy", "maintenance", "rollout"].includes(kind),
    )
    .map((item) => ({ ...item, actions: item.actions.filter(({ kind }) => kind !== "rollback") }));
  const underWay = open.filter(({ state }) => state !== "waiting");
  const promotions = (
    <>
      {section === "" && <AttentionCard items={items} />}
      {underWay.length > 0 && (
        <Card>
          <PromotionList promotions={underWay} />
        </Card>
      )}
    </>
  );
  if (isNotFound(query.error)) {
    return (
      <>
        {promotions}
        <NotDeployed target={target} />
      </>
    );
  }
  return (
    <Loaded query={query}>
      {({ service }) =>
        service && (
          <>
            <Overview target={target} service={service} overview={overview} brief={section !== ""} />
            {promotions}
            {current ? <current.view target={target} service={service} /> : <NotFound what="Page" />}
          </>
        )
      }
    </Loaded>
  );
}

function NotDeployed({ target: { service, environment, sandbox } }: { target: ServiceKey }) {
  return (
    <Card>
      {sandbox ? (
        <Empty icon={CloudOff} title="This sandbox does not exist">
          <p>It has expired, its pull request is closed, or its build has not finished. A push to an open pull request creates it.</p>
        </Empty>
      ) : (
        <Empty icon={CloudOff} title={`Not deployed to ${environment}`}>
          <p>
            Promote one of its <Link href={paths.service(service, "releases")}>releases</Link>, or run:
          </p>
          <Snippet text={`slipway promote ${environment} --service ${service}`} />
        </Empty>
      )}
    </Card>
  );
}

interface ActionsProps extends SectionProps {
  /** A sandbox has none. */
  overview: EnvironmentOverview | undefined;
}

/** A brief overview leaves the screen to the chosen section. */
function Overview({ target, service, overview, brief }: ActionsProps & { brief: boolean }) {
  const { state, url, current, latest, commit, image } = service;
  const traffic = useTraffic(service);
  const verdict = verdictOf(service);
  const message = service.verdict?.message;
  return (
    <section className="card card-body" aria-label="Overview">
      <div className="page-header">
        <div className="service-state">
          <h2>{service.release || "No release is serving"}</h2>
          <span role="status" aria-label="Service state" className="inline">
            <StatusBadge state={verdict} />
          </span>
          {current?.verification === "passed" && verdict !== "failing" && <Badge tone="success">Verified</Badge>}
          {current?.verification === "failed" && <Badge tone="danger">Verification failed</Badge>}
          {["healthy", "degraded", "down"].includes(state) && <span className="muted">{instancesText(service)}</span>}
          {service.scaled && <Badge title="The number of replicas overrides the service file">Scaled</Badge>}
        </div>
        <Actions target={target} service={service} overview={overview} />
      </div>
      {message && message !== latest?.reason && (
        <Callout tone={toneOf(verdict)}>
          <Cause text={message} />
        </Callout>
      )}
      {latest && <Rollout target={target} service={service} deployment={latest} />}
      {!brief && <TrafficCharts target={target} traffic={traffic} />}
      {!brief && <OutdatedSecrets tenant={service.tenant} outdated={service.outdatedSecrets} />}
      {!brief && <Warnings warnings={service.warnings} />}
      {current && !brief && (
        <Facts
          rows={[
            ["URL", url && <OutsideLink url={url} />],
            ["Change", current.change && <Change change={current.change} details />],
            ["Commit", commit && <CommitLink sha={commit} />],
            ["Source", service.source && <code>{service.source}</code>],
            ["Image", image && <code title={image}>{shortImage(image)}</code>],
            [
              "Deployed",
              <>
                <Ago at={current.finishedAt} /> by {actorName(current.by)}
              </>,
            ],
            ...automationFacts(service),
          ]}
        />
      )}
    </section>
  );
}

function Actions({ target, service, overview }: ActionsProps) {
  const { operate } = useAccess(service.tenant);
  const [dialog, open, close] = useDialog();
  if (!operate || !service.current || service.state === "removing") return null;
  const props = { target, service, onClose: close };
  const reason = (refusal = "") => refusal && <WithCode text={refusalText(refusal)} />;
  const containers = !service.current.config.some(({ key }) => key === "workflow");
  return (
    <div className="actions">
      {overview && <RollbackButton target={target} refusal={overview.rollbackRefusal} />}
      {containers && (
        <Menu trigger={<Button icon={Ellipsis} label="More service actions" />}>
          <MenuItem
            icon={RotateCw}
            refusal={reason(overview?.restartRefusal)}
            onSelect={() => open(<RestartDialog target={target} onClose={close} />)}
          >
            Restart…
          </MenuItem>
          <MenuItem icon={Scaling} refusal={reason(overview?.scaleRefusal)} onSelect={() => open(<ScaleDialog {...props} />)}>
            Scale…
          </MenuItem>
        </Menu>
      )}
      {dialog}
    </div>
  );
}
