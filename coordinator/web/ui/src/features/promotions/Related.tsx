import { Link } from "wouter";
import type { Promotion } from "@proto/promotions_pb";
import { Callout, WithCode } from "@/components/Status";
import { paths } from "@/lib/paths";

const openedByApproval = new Set(["approvals", "break_glass", "hold"]);

/** Names the gates that an approval does not open. */
export function RemainingGates({ promotion }: { promotion: Promotion }) {
  const closed = promotion.verdict?.conditions.filter(({ met, gate }) => !met && !openedByApproval.has(gate)) ?? [];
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
