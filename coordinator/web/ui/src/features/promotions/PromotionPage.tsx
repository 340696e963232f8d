import { Link, useParams } from "wouter";
import { type Promotion, PromotionService } from "@proto/promotions_pb";
import { isNotFound } from "@/api/client";
import { useWatch } from "@/api/watch";
import { Card, Facts, Page } from "@/components/Layout";
import { CommitLink, RunLink } from "@/components/Links";
import { Loaded, NotFound } from "@/components/States";
import { Table } from "@/components/Table";
import { Ago, Elapsed, ExactTime } from "@/components/Time";
import { Warnings } from "@/features/services/Warnings";
import { actorName } from "@/lib/format";
import { paths } from "@/lib/paths";
import { PromotionActions, promotionName } from "./Actions";
import { PromotionSummary, Requested } from "./PromotionCard";

export default function PromotionPage() {
  const { id } = useParams<{ id: string }>();
  const query = useWatch(PromotionService.method.getPromotion, { id });
  if (isNotFound(query.error)) return <NotFound what="Promotion" />;
  return <Loaded query={query}>{({ promotion }) => promotion && <Details promotion={promotion} />}</Loaded>;
}

function Details({ promotion }: { promotion: Promotion }) {
  const { service, environment, sandbox, commit, image, approvals, startedAt } = promotion;
  const [run = "", step = ""] = promotion.step.split("/");
  const deployment = (number: number) =>
    number > 0 && <Link href={paths.environment(promotion, "history", { deployment: number })}>Deployment {number}</Link>;
  return (
    <Page title={promotionName(promotion)} lead={<Requested promotion={promotion} />} actions={<PromotionActions promotion={promotion} />}>
      <Card padded>
        <PromotionSummary promotion={promotion} />
      </Card>
      <Warnings warnings={promotion.warnings} />
      {approvals.length > 0 && (
        <Card title="Approved by">
          <Table
            rows={approvals}
            rowKey={({ user }) => user}
            columns={[
              {
                title: "User",
                cell: ({ user, notCounted }) => (
                  <div className="lines">
                    <strong>{actorName(user)}</strong>
                    {notCounted && <small>Not counted: {notCounted}</small>}
                  </div>
                ),
              },
              { title: "Note", cell: ({ note }) => note },
              { title: "Time", cell: ({ at }) => <Ago at={at} /> },
            ]}
          />
        </Card>
      )}
      <Card title="Details" padded>
        <Facts
          rows={[
            ["Service", <Link href={paths.service(service)}>{service}</Link>],
            ["Environment", <Link href={paths.environment(promotion)}>{sandbox ? `${environment}/${sandbox}` : environment}</Link>],
            ["Commit", commit && <CommitLink sha={commit} />],
            ["Image", image && <code>{image}</code>],
            ["Build run", promotion.buildRun && <RunLink run={promotion.buildRun} />],
            ["Requested by step", step && <Link href={paths.step(run, step)}>{step}</Link>],
            ["Rollout", deployment(promotion.deployment)],
            ["Deployment run", promotion.deployRun && <RunLink run={promotion.deployRun} />],
            ["Verification run", promotion.verifyRun && <RunLink run={promotion.verifyRun} />],
            ["Rollback", deployment(promotion.rollbackDeployment)],
            ["Started", startedAt && <ExactTime at={startedAt} />],
            ["Duration", startedAt && <Elapsed of={promotion} />],
            ["Policies", promotion.verdict?.policies.join(", ")],
          ]}
        />
      </Card>
    </Page>
  );
}
