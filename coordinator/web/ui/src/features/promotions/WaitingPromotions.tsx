import type { ReactNode } from "react";
import { Link } from "wouter";
import { type Promotion, PromotionService } from "@proto/promotions_pb";
import { useWatch } from "@/api/watch";
import { Loaded } from "@/components/States";
import { StatusIcon } from "@/components/Status";
import { count } from "@/lib/format";
import { paths } from "@/lib/paths";
import { PromotionActions, promotionName } from "./Actions";
import { Requested } from "./PromotionCard";

/** Lists the promotions that the caller can approve, for the home page. */
export default function WaitingPromotions({ empty }: { empty: ReactNode }) {
  const query = useWatch(PromotionService.method.listPromotions, { needsApproval: true, limit: 500 });
  return (
    <Loaded query={query}>
      {({ promotions }) => {
        const mine = promotions.filter(({ canApprove }) => canApprove).reverse();
        if (mine.length === 0) return empty;
        return (
          <ul className="rows">
            {mine.map((promotion) => (
              <Row key={promotion.id} promotion={promotion} />
            ))}
          </ul>
        );
      }}
    </Loaded>
  );
}

function Row({ promotion }: { promotion: Promotion }) {
  const [newest, ...earlier] = promotion.changes?.commits ?? [];
  return (
    <li>
      <StatusIcon state={promotion.state} size={18} />
      <div className="lines">
        <Link href={paths.promotion(promotion.id)}>
          <strong>{promotionName(promotion)}</strong>
        </Link>
        {newest && (
          <span>
            {newest.subject}
            {earlier.length > 0 && <span className="muted"> and {count(earlier.length, "more commit")}</span>}
          </span>
        )}
        <small>
          <Requested promotion={promotion} />
        </small>
      </div>
      <div className="actions">
        <PromotionActions promotion={promotion} />
      </div>
    </li>
  );
}
