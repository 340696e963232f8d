import { useQuery } from "@connectrpc/connect-query";
import { Inbox } from "lucide-react";
import { Link } from "wouter";
import { type Promotion, PromotionService } from "@proto/promotions_pb";
import { DashboardService } from "@proto/views_pb";
import { live } from "@/api/client";
import { useWatch } from "@/api/watch";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { RunList } from "@/features/run/RunList";
import { PromotionCard, PromotionList } from "./PromotionCard";

/** Counts the dependencies that a promotion waits for, so that they can be listed before it. */
const awaited = ({ verdict }: Promotion) => verdict?.conditions.filter(({ gate, met }) => gate === "dependency" && !met).length ?? 0;

export default function ApprovalsPage() {
  const waiting = useWatch(PromotionService.method.listPromotions, { needsApproval: true, limit: 500 });
  const unreviewed = useQuery(PromotionService.method.listPromotions, { needsReview: true }, live).data?.promotions ?? [];
  const blocked = useQuery(DashboardService.method.getHome, {}, live).data?.blocked ?? [];
  return (
    <Page title="Approvals" lead="Promotions and runs that wait for a decision.">
      <Loaded query={waiting}>
        {({ promotions }) => {
          const mine = promotions
            .filter(({ canApprove }) => canApprove)
            .reverse()
            .sort((a, b) => awaited(a) - awaited(b));
          const others = promotions.filter(({ canApprove }) => !canApprove);
          return (
            <>
              {mine.length + blocked.length === 0 && (
                <Card>
                  <Empty icon={Inbox} title="Nothing needs your approval">
                    <p>
                      A promotion appears here when a <Link href="/policies">policy</Link> or its service file requires approvals.
                    </p>
                  </Empty>
                </Card>
              )}
              {mine.map((promotion) => (
                <PromotionCard key={promotion.id} promotion={promotion} />
              ))}
              {blocked.length > 0 && (
                <Card title="Blocked runs" lead="Open a run to approve its step.">
                  <RunList runs={blocked} showTenant />
                </Card>
              )}
              {unreviewed.length > 0 && (
                <Card title="Break-glass reviews" lead="These promotions bypassed their gates. An admin of the tenant must review each.">
                  <PromotionList promotions={unreviewed} />
                </Card>
              )}
              {others.length > 0 && (
                <Card title="Waiting for other approvers">
                  <PromotionList promotions={others} />
                </Card>
              )}
            </>
          );
        }}
      </Loaded>
    </Page>
  );
}
