import { Link } from "wouter";
import type { Promotion } from "@proto/promotions_pb";
import { Cause } from "@/components/Cause";
import { Change } from "@/components/Change";
import { Card } from "@/components/Layout";
import { RunLink } from "@/components/Links";
import { Badge, Callout, StatusIcon, WithCode } from "@/components/Status";
import { Ago } from "@/components/Time";
import { actorName, sentence } from "@/lib/format";
import { paths } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import { needsReview, PromotionActions, promotionName, promotionState } from "./Actions";
import { Related } from "./Related";
import { Dependents, Shipment, UnlistedChange } from "./Shipment";

export function Requested({ promotion: { automatic, requestedBy, createdAt } }: { promotion: Promotion }) {
  return (
    <>
      Requested {automatic ? "automatically" : `by ${actorName(requestedBy)}`} <Ago at={createdAt} />
    </>
  );
}

/** Shows the state of a promotion, its gates and what it ships. */
export function PromotionSummary({ promotion }: { promotion: Promotion }) {
  const { state, message, note, breakGlass, needsApproval, cannotApprove } = promotion;
  return (
    <>
      <div className="promotion-state">
        <span role="status" aria-label="Promotion state">
          <Badge tone={toneOf(state)}>{promotionState(promotion)}</Badge>
        </span>
        {/* The message of a waiting promotion repeats its closed gates. */}
        {state !== "waiting" && (
          <div>
            <Cause text={message} />
          </div>
        )}
      </div>
      {promotion.overtakenBy && <Callout tone="neutral">The newer release {promotion.overtakenBy} is waiting too.</Callout>}
      <UnlistedChange promotion={promotion} />
      <Related promotion={promotion} />
      {promotion.releaseFailure && <Callout tone="danger" title={`${promotion.release} ${promotion.releaseFailure}`} />}
      {breakGlass ? (
        <Callout tone={needsReview(promotion) ? "warning" : "neutral"} title={`Break-glass: ${note}`}>
          {breakGlass.reviewedBy ? (
            <span>
              Reviewed by {actorName(breakGlass.reviewedBy)} <Ago at={breakGlass.reviewedAt} />
              {breakGlass.note && `: ${breakGlass.note}`}
            </span>
          ) : (
            breakGlass.dueAt && (
              <span>
                An admin of the tenant must review it. Due <Ago at={breakGlass.dueAt} />.
              </span>
            )
          )}
        </Callout>
      ) : (
        note && <Callout tone="neutral">Note: {note}</Callout>
      )}
      <Dependents dependents={promotion.dependents} />
      <Shipment verdict={promotion.verdict} changes={promotion.changes} />
      {needsApproval && cannotApprove && (
        <Callout tone="neutral">
          <WithCode text={`You cannot approve it: ${cannotApprove}`} />
        </Callout>
      )}
    </>
  );
}

export function PromotionCard({ promotion, readOnly }: { promotion: Promotion; readOnly?: boolean }) {
  const { id, deployRun, verifyRun } = promotion;
  return (
    <Card
      title={promotionName(promotion)}
      lead={
        <span className="meta">
          <span>
            <Requested promotion={promotion} />
          </span>
          <Link href={paths.promotion(id)}>Details</Link>
          <RunLink run={deployRun}>Deployment run</RunLink>
          <RunLink run={verifyRun}>Verification run</RunLink>
        </span>
      }
      actions={!readOnly && <PromotionActions promotion={promotion} />}
      padded
    >
      <PromotionSummary promotion={promotion} />
    </Card>
  );
}

/** Joins the state and the message, unless the message already starts with the state. */
function outcome(promotion: Promotion): string {
  const [message = ""] = promotion.message.split("\n");
  const name = promotionState(promotion).toLowerCase();
  return sentence(message.startsWith(name) ? message : [name, message].filter(Boolean).join(": "));
}

/** Lists promotions, each in one row. */
export function PromotionList({ promotions }: { promotions: Promotion[] }) {
  return (
    <ul className="rows">
      {promotions.map((promotion) => (
        <li key={promotion.id}>
          <StatusIcon state={promotion.state} size={18} />
          <div className="lines">
            <span className="inline">
              <Link href={paths.promotion(promotion.id)}>
                <strong>{promotionName(promotion)}</strong>
              </Link>
              {promotion.breakGlass && <Badge tone="warning">Break-glass</Badge>}
            </span>
            <Change change={promotion.change} details />
            <small>
              <WithCode text={outcome(promotion)} />
            </small>
          </div>
          <small>
            <Requested promotion={promotion} />
          </small>
        </li>
      ))}
    </ul>
  );
}
