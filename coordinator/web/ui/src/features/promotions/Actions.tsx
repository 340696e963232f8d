import { Ban, Check, ClipboardCheck, Play, X } from "lucide-react";
import { type Promotion, PromotionService } from "@proto/promotions_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Preview } from "@/components/Effects";
import { Input } from "@/components/Form";
import { Callout } from "@/components/Status";
import { toast } from "@/components/Toasts";
import { words } from "@/lib/format";
import { GuardedButton } from "./Guarded";
import { PromoteDialog } from "./PromoteDialog";
import { confirmsRemoval, Related, RemainingGates } from "./Related";
import { RetryPromotionButton } from "./Retry";
import { Dependents, Shipment, UnlistedChange } from "./Shipment";

/** Returns a text such as "api r12 to prod". */
export function promotionName({ service, release, environment, sandbox, via, ref }: Promotion): string {
  if (ref && !sandbox) release += ` (${ref})`;
  const place = sandbox ? `sandbox ${sandbox}` : environment;
  return via === "rollback" ? `${service} in ${place} back to ${release}` : `${service} ${release} to ${place}`;
}

/** Names the state of a promotion. One that waits is named after what it waits for. */
export function promotionState({ state, needsApproval, verdict }: Promotion): string {
  if (state === "waiting" && verdict?.conditions.some(({ gate, met }) => gate === "hold" && !met)) return "On hold";
  return needsApproval ? "Needs approval" : words(state);
}

/** An approval also lifts the hold that a promotion waits for. */
export function approveLabel(promotion: Promotion | undefined): string {
  return promotion && promotionState(promotion) === "On hold" ? "Approve and resume" : "Approve";
}

export function needsReview({ breakGlass }: Promotion): boolean {
  return breakGlass?.dueAt !== undefined && !breakGlass.reviewedBy;
}

/** The buttons that the caller can use on a promotion. */
export function PromotionActions({ promotion }: { promotion: Promotion }) {
  const { operate, manage } = useAccess(promotion.tenant);
  const [dialog, open, close] = useDialog();
  // A dialog keeps the promotion as it was when it opened, so an approval names the revision that the user saw.
  const props = { promotion, onClose: close };
  const { service, environment, release, releaseFailure } = promotion;
  const held = promotionState(promotion) === "On hold";
  const failedRun = ["failed", "rolled_back", "rollback_failed"].includes(promotion.state) && (promotion.verifyRun || promotion.deployRun);
  const unreadable =
    promotion.state === "waiting" && !promotion.sandbox && promotion.verdict?.conditions.some((condition) => condition.unreadable);
  return (
    <>
      {operate && failedRun && <RetryPromotionButton run={failedRun} />}
      {operate && held && !promotion.needsApproval && !releaseFailure && (
        <Button
          variant="primary"
          icon={Play}
          onClick={() => open(<PromoteDialog service={service} release={release} environments={[environment]} resume onClose={close} />)}
        >
          Resume with {release}
        </Button>
      )}
      {manage && unreadable && (
        <Button
          onClick={() => open(<PromoteDialog service={service} release={release} environments={[environment]} waive onClose={close} />)}
        >
          Waive unreadable gates
        </Button>
      )}
      {promotion.canApprove ? (
        <>
          <Button icon={X} onClick={() => open(<RejectDialog {...props} />)}>
            Reject
          </Button>
          <Button variant={releaseFailure ? undefined : "primary"} icon={Check} onClick={() => open(<ApproveDialog {...props} />)}>
            {approveLabel(promotion)}
          </Button>
        </>
      ) : (
        operate &&
        !promotion.done &&
        promotion.state !== "rolling_back" && (
          <GuardedButton icon={Ban} refusal={promotion.cannotCancel} onClick={() => open(<CancelDialog {...props} />)}>
            Cancel
          </GuardedButton>
        )
      )}
      {manage && needsReview(promotion) && (
        <GuardedButton
          variant="primary"
          icon={ClipboardCheck}
          refusal={promotion.cannotReview}
          onClick={() => open(<ReviewDialog {...props} />)}
        >
          Review
        </GuardedButton>
      )}
      {dialog}
    </>
  );
}

interface Props {
  promotion: Promotion;
  onClose: () => void;
}

export function ApproveDialog({ promotion, onClose }: Props) {
  const { id, revision } = promotion;
  const name = promotionName(promotion);
  return (
    <FormDialog
      title={`Approve ${name}`}
      description="The rollout starts once every gate is open. Your approval covers only this digest, configuration and policy."
      submit={approveLabel(promotion)}
      onClose={onClose}
      command={`slipway promotion approve ${id}`}
      onSubmit={(values) =>
        act(PromotionService.method.approvePromotion, { id, revision, note: values("note") }).then(() => toast(`Approved ${name}`))
      }
    >
      {confirmsRemoval(promotion) && (
        <Callout tone="danger" title={`Your approval also removes commits from ${promotion.environment}`}>
          They are listed below, under “Commits that are removed”.
        </Callout>
      )}
      <RemainingGates promotion={promotion} />
      <UnlistedChange promotion={promotion} />
      <Related promotion={promotion} />
      {promotion.releaseFailure && <Callout tone="danger" title={`${promotion.release} ${promotion.releaseFailure}`} />}
      <Dependents dependents={promotion.dependents} />
      <Shipment verdict={promotion.verdict} changes={promotion.changes} />
      <Input name="note" label="Note" hint="Optional." />
    </FormDialog>
  );
}

export function RejectDialog({ promotion, onClose }: Props) {
  const { id } = promotion;
  return (
    <FormDialog
      title={`Reject ${promotionName(promotion)}?`}
      description="One rejection ends the promotion. The environment keeps its release."
      submit="Reject"
      danger
      onClose={onClose}
      command={`slipway promotion reject ${id}`}
      onSubmit={(values) => act(PromotionService.method.rejectPromotion, { id, note: values("note") })}
    >
      <Input name="note" label="Reason" hint="Optional." />
    </FormDialog>
  );
}

export function CancelDialog({ promotion, onClose }: Props) {
  const { id, startedAt, state } = promotion;
  const effect = state === "verifying" ? "This counts as a failed verification, which rolls the release back." : "Its rollout stops.";
  return (
    <FormDialog
      title={`Cancel ${promotionName(promotion)}?`}
      description={startedAt ? effect : "It has not started, so the environment keeps its release."}
      submit="Cancel promotion"
      danger
      onClose={onClose}
      command={`slipway promotion cancel ${id}`}
      onSubmit={(values) => act(PromotionService.method.cancelPromotion, { id, note: values("note") })}
    >
      <Preview change={{ case: "cancelPromotion", value: { id } }} />
      <Input name="note" label="Reason" hint="Optional." />
    </FormDialog>
  );
}

export function ReviewDialog({ promotion, onClose }: Props) {
  const { id } = promotion;
  return (
    <FormDialog
      title={`Review ${promotionName(promotion)}`}
      description={`It bypassed its gates with the reason: ${promotion.note}`}
      submit="Record review"
      onClose={onClose}
      command={`slipway promotion review ${id}`}
      onSubmit={(values) => act(PromotionService.method.reviewPromotion, { id, note: values("note") })}
    >
      <Input name="note" label="Findings" required />
    </FormDialog>
  );
}
