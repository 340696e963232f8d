import { Link } from "wouter";
import type { Promotion } from "@proto/promotions_pb";
import { Callout, WithCode } from "@/components/Status";
import { paths } from "@/lib/paths";

const openedByApproval = new Set(["approvals", "break_glass", "hold"]);

/** An approval opens the history gate if its dialog lists all of the removed commits. */
export function confirmsRemoval({ verdict, changes }: Promotion): boolean {
  const listed = changes !== undefined && changes.removed.length > 0 && !changes.moreRemoved;
  return listed && (verdict?.conditions.some(({ met, gate }) => gate === "history" && !met) ?? false);
}

/** Names the gates that an approval does not open. */
export function RemainingGates({ promotion }: { promotion: Promotion }) {
  const opens = (gate: string) => openedByApproval.has(gate) || (gate === "history" && confirmsRemoval(promotion));
  const closed = promotion.verdict?.conditions.filter(({ met, gate }) => !met && !opens(gate)) ?? [];
  if (closed.length === 0) return null;
  return (
    <Callout tone="warning" title={`After your approval, ${promotion.release} will still wait`}>
      {[...new Set(closed.map(({ why }) => why))].map((why) => (
        <WithCode key={why} text={why} />
      ))}
    </Callout>
  );
}

/** Links to the promotions that wait for a promotion's service. */
export function Related({ promotion: { awaitedBy, service, environment } }: { promotion: Promotion }) {
  return (
    <>
      {awaitedBy.map(({ id, ...other }) => (
        <small key={id} className="awaited-by">
          {id ? <Link href={paths.promotion(id)}>{`${other.service} ${other.release}`}</Link> : "A service of another tenant"} waits for a
          change of {service} in {environment}.
        </small>
      ))}
    </>
  );
}
