import { useQuery } from "@connectrpc/connect-query";
import { PromotionService } from "@proto/promotions_pb";
import { DashboardService } from "@proto/views_pb";
import { Badge } from "@/components/Status";
import { count } from "@/lib/format";

// Every page shows the count, so it polls slowly and holds no connection. Each action refreshes it.
const slowly = { refetchInterval: 20_000 };

/** Counts the promotions and runs that the user can approve. It describes its link or button, whose name stays the same. */
export default function ApprovalCount({ id }: { id: string }) {
  const promotions = useQuery(PromotionService.method.listPromotions, { needsApproval: true, limit: 500 }, slowly).data?.promotions ?? [];
  const blocked = useQuery(DashboardService.method.getHome, {}, slowly).data?.blocked ?? [];
  const total = promotions.filter(({ canApprove }) => canApprove).length + blocked.length;
  if (total === 0) return null;
  return (
    <span className="approval-count" aria-hidden>
      <Badge tone="warning">{total}</Badge>
      <span id={id} hidden>
        {count(total, "approval waits", "approvals wait")} for you
      </span>
    </span>
  );
}
