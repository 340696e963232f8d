import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { useState } from "react";
import { useLocation } from "wouter";
import { PromotionService } from "@proto/promotions_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { FormDialog } from "@/components/Dialog";
import { Checkbox, Input, Select } from "@/components/Form";
import { Loaded } from "@/components/States";
import { Callout, WithCode } from "@/components/Status";
import { Warnings } from "@/features/services/Warnings";
import { useDebounced } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { refusalText } from "./Guarded";
import { Dependents, Shipment } from "./Shipment";

interface Props {
  service: string;
  release: string;
  /** The choices. The first is the default. */
  environments: string[];
  /** The promotion lifts the environment's hold. */
  resume?: boolean;
  breakGlass?: boolean;
  /** The promotion waives the gates that cannot read their repository. */
  waive?: boolean;
  onClose: () => void;
}

/** Shows the plan of a promotion and requests it. */
export function PromoteDialog({ service, release, environments, resume, breakGlass, waive = false, onClose }: Props) {
  const [, navigate] = useLocation();
  const [environment, setEnvironment] = useState(environments[0] ?? "");
  const reason = useReason(breakGlass);
  const target = { service, release, environment, waiveUnreadable: waive };
  const plan = useQuery(
    PromotionService.method.planPromotion,
    // A waiver needs a reason, which its plan does not show.
    { ...target, reason: waive ? "plan" : "", ...reason.planned },
    { ...live, placeholderData: keepPreviousData },
  );
  const { refusal = "", canBreakGlass = false, releaseFailure = "" } = plan.data ?? {};
  const promote = async () => {
    const { promotion } = await act(PromotionService.method.promote, { ...target, breakGlass: reason.breakGlass, reason: reason.text });
    if (promotion) navigate(paths.promotion(promotion.id));
  };
  let submit = resume ? "Resume" : "Promote";
  if (releaseFailure) submit = "Promote anyway";
  if (waive) submit = "Waive and promote";
  if (reason.breakGlass) submit = "Break glass and promote";
  return (
    <FormDialog
      title={resume ? `Resume ${service} in ${environment} with ${release}` : `Promote ${service} ${release} to ${environment}`}
      description={
        resume
          ? "Once this release has succeeded there, the hold ends and new releases arrive automatically again."
          : "A promotion waits for approvals, soak time and deploy windows. Any other closed gate refuses it."
      }
      submit={submit}
      danger={reason.breakGlass || releaseFailure !== ""}
      disabled={!plan.data || plan.isError || refusal !== "" || (plan.isPlaceholderData && plan.data.environment !== environment)}
      onSubmit={promote}
      onClose={onClose}
      command={`slipway promote ${environment} --service ${service} --release ${release}${waive ? " --waive-unreadable --reason TEXT" : ""}`}
    >
      {environments.length > 1 && (
        <Select label="Environment" value={environment} onChange={(event) => setEnvironment(event.target.value)} options={environments} />
      )}
      {releaseFailure && (
        <Callout tone="danger" title={`${release} ${releaseFailure}`}>
          Promote it again only if the cause was outside the release.
        </Callout>
      )}
      <Dependents dependents={plan.data?.dependents ?? []} />
      <Loaded query={plan}>{({ verdict, changes }) => <Shipment verdict={verdict} changes={changes} />}</Loaded>
      <Warnings warnings={plan.data?.warnings ?? []} />
      <Reason reason={reason} canBreakGlass={canBreakGlass} refusal={refusal} required={waive} />
    </FormDialog>
  );
}

/** Holds the reason of a request and whether it breaks glass. A plan with break-glass needs a reason, so it follows the text. */
export function useReason(initial = false) {
  const [breakGlass, setBreakGlass] = useState(initial);
  const [text, setText] = useState("");
  const settled = useDebounced(breakGlass ? text.trim() : "", 300);
  const planned = breakGlass && settled ? { breakGlass, reason: settled } : {};
  return { breakGlass, setBreakGlass, text, setText, planned };
}

/** Asks for the reason, offers break-glass to a user whom a policy allows it, and says why the request would be refused. */
export function Reason({
  reason,
  canBreakGlass,
  refusal,
  required = false,
}: {
  reason: ReturnType<typeof useReason>;
  canBreakGlass: boolean;
  refusal: string;
  required?: boolean;
}) {
  const { breakGlass, setBreakGlass, text, setText } = reason;
  return (
    <>
      <Input
        label="Reason"
        value={text}
        onChange={(event) => setText(event.target.value)}
        required={breakGlass || required}
        hint={
          breakGlass ? "Required. It is recorded for the review." : required ? "Required. It is recorded in the audit log." : "Optional."
        }
        autoFocus
      />
      {(canBreakGlass || breakGlass) && (
        <Checkbox
          label="Break glass"
          checked={breakGlass}
          onChange={(event) => setBreakGlass(event.target.checked)}
          hint="Bypass the gates in an emergency. Another admin must review it afterwards."
        />
      )}
      {refusal && (
        <Callout tone="warning" role="status" title="The request would be refused">
          <WithCode text={refusalText(refusal)} />
        </Callout>
      )}
    </>
  );
}
