import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { useState } from "react";
import { useLocation } from "wouter";
import { PromotionService } from "@proto/promotions_pb";
import { act } from "@/api/action";
import { FormDialog } from "@/components/Dialog";
import { Checkbox, Input, Select } from "@/components/Form";
import { Loaded } from "@/components/States";
import { useDebounced } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { Shipment } from "./Shipment";

interface Props {
  service: string;
  release: string;
  /** The choices. The first is the default. */
  environments: string[];
  onClose: () => void;
}

/** Shows the plan of a promotion and requests it. */
export function PromoteDialog({ service, release, environments, onClose }: Props) {
  const [, navigate] = useLocation();
  const [environment, setEnvironment] = useState(environments[0] ?? "");
  const [breakGlass, setBreakGlass] = useState(false);
  const [reason, setReason] = useState("");
  const settledReason = useDebounced(breakGlass ? reason : "", 300);
  const target = { service, release, environment, breakGlass };
  const plan = useQuery(PromotionService.method.planPromotion, { ...target, reason: settledReason }, { placeholderData: keepPreviousData });
  const closed = plan.data?.verdict?.open === false;
  const promote = async () => {
    const { promotion } = await act(PromotionService.method.promote, { ...target, reason });
    if (promotion) navigate(paths.promotion(promotion.id));
  };
  return (
    <FormDialog
      title={`Promote ${service} ${release} to ${environment}`}
      description="A promotion waits for approvals, soak time and deploy windows. Any other closed gate refuses it."
      submit={breakGlass ? "Break glass and promote" : "Promote"}
      danger={breakGlass}
      disabled={!plan.data || plan.isPlaceholderData}
      onSubmit={promote}
      onClose={onClose}
      command={`slipway promote ${environment} --service ${service} --release ${release}`}
    >
      {environments.length > 1 && (
        <Select label="Environment" value={environment} onChange={(event) => setEnvironment(event.target.value)} options={environments} />
      )}
      <Loaded query={plan}>{({ verdict, changes }) => <Shipment verdict={verdict} changes={changes} />}</Loaded>
      <Input
        label="Reason"
        value={reason}
        onChange={(event) => setReason(event.target.value)}
        required={breakGlass}
        hint={breakGlass ? "Required. It is recorded for the review." : "Optional."}
        autoFocus
      />
      {(closed || breakGlass) && <BreakGlass checked={breakGlass} onChange={setBreakGlass} />}
    </FormDialog>
  );
}

export function BreakGlass({ checked, onChange }: { checked: boolean; onChange: (checked: boolean) => void }) {
  return (
    <Checkbox
      label="Break glass"
      checked={checked}
      onChange={(event) => onChange(event.target.checked)}
      hint="Bypass the gates in an emergency, if a policy allows you to. An admin must review it afterwards."
    />
  );
}
