import { useQuery } from "@connectrpc/connect-query";
import { Undo2 } from "lucide-react";
import { Link } from "wouter";
import { type Deployment, HostingService } from "@proto/hosting_pb";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { Cause } from "@/components/Cause";
import { Change } from "@/components/Change";
import { EarlierChanges } from "@/components/Changes";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { CommitLink } from "@/components/Links";
import { Loaded } from "@/components/States";
import { Badge, StatusBadge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago, Elapsed } from "@/components/Time";
import { actorName, sentence } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths, type ServiceKey } from "@/lib/paths";
import { Canary } from "./Automation";
import { Changes } from "./Changes";
import type { SectionProps } from "./section";
import { RollbackDialog } from "./RollbackDialog";

export function History({ target, service }: SectionProps) {
  const { operate } = useAccess(service.tenant);
  const [filter] = useFilters();
  const [dialog, open, close] = useDialog();
  const list = useQuery(HostingService.method.listDeployments, target, live);
  const chosen = Number(filter("deployment")) | 0;
  return (
    <>
      {chosen > 0 && <Difference target={target} number={chosen} />}
      <Card>
        <Loaded query={list}>
          {({ deployments, current }) => (
            <Table
              rows={deployments}
              rowKey={({ number }) => String(number)}
              columns={[
                {
                  title: "Deployment",
                  cell: ({ number, kind, restores, note }) => (
                    <div className="lines">
                      <span className="inline">
                        <Link href={paths.environment(target, "history", { deployment: number })} title="Show what it changed">
                          <strong className="result">Deployment {number}</strong>
                        </Link>
                        {number === current && <Badge tone="active">Serving</Badge>}
                      </span>
                      {kind !== "deploy" && (
                        <small>{restores > 0 && kind === "rollback" ? `Restores deployment ${restores}` : sentence(kind)}</small>
                      )}
                      {note && <small>{note}</small>}
                    </div>
                  ),
                },
                {
                  title: "Release",
                  cell: ({ release, commit, change, shipped }) => (
                    <div className="lines release-name">
                      <span className="inline">
                        {release} <CommitLink sha={commit} />
                      </span>
                      <Change change={change} details />
                      <EarlierChanges changes={shipped} latest={change} />
                    </div>
                  ),
                },
                { title: "Result", cell: (deployment) => <Result deployment={deployment} /> },
                {
                  title: "Started",
                  cell: (deployment) => <Started deployment={deployment} />,
                },
                { title: "Duration", cell: (deployment) => <Elapsed of={deployment} /> },
                operate &&
                  !target.sandbox && {
                    cell: (deployment) =>
                      deployment.number < current &&
                      deployment.phase === "succeeded" &&
                      deployment.verification !== "failed" &&
                      !deployment.releaseFailure &&
                      !deployment.releaseDeleted && (
                        <Button
                          variant="quiet"
                          icon={Undo2}
                          label={`Roll back to deployment ${deployment.number}`}
                          onClick={() => open(<RollbackDialog target={target} to={deployment.number} onClose={close} />)}
                        />
                      ),
                  },
              ]}
            />
          )}
        </Loaded>
      </Card>
      {dialog}
    </>
  );
}

function Started({ deployment: { startedAt, by, approvedBy, promotion } }: { deployment: Deployment }) {
  return (
    <div className="lines">
      <span>
        <Ago at={startedAt} /> by {actorName(by)}
      </span>
      {approvedBy.length > 0 && <span>Approved by {approvedBy.join(", ")}</span>}
      {promotion && (
        <small>
          <Link href={paths.promotion(promotion)}>Promotion</Link>
        </small>
      )}
    </div>
  );
}

function Result({ deployment }: { deployment: Deployment }) {
  const { phase, verification, reason, releaseFailure } = deployment;
  const succeeded = phase === "succeeded";
  return (
    <div className="lines">
      <span className="chips">
        {verification === "failed" && succeeded ? (
          <Badge tone="danger">Verification failed</Badge>
        ) : verification === "passed" && succeeded ? (
          <Badge tone={releaseFailure ? "neutral" : "success"}>Verified</Badge>
        ) : (
          <StatusBadge state={phase} />
        )}
      </span>
      {deployment.releaseDeleted && <small>{deployment.release} was deleted</small>}
      {releaseFailure && succeeded && (
        <small className="release-failure">
          {deployment.release} {releaseFailure}
        </small>
      )}
      <Canary deployment={deployment} />
      {reason && (
        <small>
          <Cause text={reason} />
        </small>
      )}
    </div>
  );
}

const reveal = (element: HTMLElement | null) => {
  element?.scrollIntoView({ block: "nearest" });
};

function Difference({ target, number }: { target: ServiceKey; number: number }) {
  const diff = useQuery(HostingService.method.diffDeployments, { ...target, to: number });
  return (
    <div key={number} ref={reveal}>
      <Card
        title={`Changes in deployment ${number}`}
        actions={
          <Link className="button" href={paths.environment(target, "history")}>
            Close
          </Link>
        }
      >
        <Loaded query={diff}>
          {({ from, changes }) => (
            <Changes changes={changes} from={from > 0 ? `Deployment ${from}` : "Before"} to={`Deployment ${number}`} />
          )}
        </Loaded>
      </Card>
    </div>
  );
}
