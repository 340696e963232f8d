import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Undo2 } from "lucide-react";
import { useState } from "react";
import { useLocation } from "wouter";
import { DeployService } from "@proto/deploy_pb";
import type { Deployment } from "@proto/hosting_pb";
import { OverviewService } from "@proto/overview_pb";
import { act } from "@/api/action";
import { changeTitle } from "@/components/Change";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Checkbox, type Option, Select } from "@/components/Form";
import { Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { toast } from "@/components/Toasts";
import { GuardedButton } from "@/features/promotions/Guarded";
import { Reason, useReason } from "@/features/promotions/PromoteDialog";
import { Dependents, Shipment } from "@/features/promotions/Shipment";
import { sentence, words } from "@/lib/format";
import { paths, type ServiceKey } from "@/lib/paths";
import { serviceArgs } from "./dialogs";

export function RollbackButton({ target, refusal }: { target: ServiceKey; refusal: string }) {
  const [dialog, open, close] = useDialog();
  return (
    <>
      <GuardedButton icon={Undo2} refusal={refusal} onClick={() => open(<RollbackDialog target={target} onClose={close} />)}>
        Roll back
      </GuardedButton>
      {dialog}
    </>
  );
}

function failureOf({ releaseFailure, verification }: Deployment): string {
  return releaseFailure || (verification === "failed" ? "failed its verification" : "");
}

function option(deployment: Deployment): Option {
  const { number, release, commit, change } = deployment;
  const notes = [`deployment ${number}`, failureOf(deployment)].filter(Boolean);
  return [String(number), `${release} (${notes.join(", ")}) ${(!change?.unverified && changeTitle(change)) || commit.slice(0, 8)}`.trim()];
}

/** An earlier dialog's plan may name the release that has since been rolled back. */
const fresh = { placeholderData: keepPreviousData, gcTime: 0 };

/** Shows the gates and the effect of a rollback, and requests it. The server picks the default deployment. */
export function RollbackDialog({ target, to: preset, onClose }: { target: ServiceKey; to?: number; onClose: () => void }) {
  const { service, environment } = target;
  const [, navigate] = useLocation();
  const [chosen, setChosen] = useState(preset);
  const [picked, setPicked] = useState("current");
  const reason = useReason();
  const { options = [] } = useQuery(OverviewService.method.planRollback, { service, environment, to: chosen }, fresh).data ?? {};
  const secrets = options.length === 0 ? "" : picked;
  const plan = useQuery(OverviewService.method.planRollback, { service, environment, to: chosen, secrets, ...reason.planned }, fresh);
  const { to = 0, choices = [], refusal = "", canBreakGlass = false, verdict } = plan.data ?? {};
  const restored = choices.find(({ number }) => number === to);
  const failure = restored ? failureOf(restored) : "";
  const rollBack = async () => {
    const request = { service, environment, to, secrets, note: reason.text, breakGlass: reason.breakGlass };
    const { deployment, promotion } = await act(DeployService.method.rollback, request);
    // Without a deployment, a gate is closed. The promotion's page says which.
    if (!deployment && promotion && promotion.state !== "queued") navigate(paths.promotion(promotion.id));
    else toast(`Rolling ${service} in ${environment} back to ${promotion?.release ?? ""}`);
  };
  const waits = verdict?.open === false && !refusal && !reason.breakGlass;
  return (
    <FormDialog
      title={`Roll back ${service} in ${environment}?`}
      description="It restores the release and configuration of an earlier deployment. Data and migrations are not undone."
      submit={reason.breakGlass ? "Break glass and roll back" : "Roll back"}
      danger
      disabled={to === 0 || refusal !== "" || to !== (chosen ?? to) || plan.isPlaceholderData}
      onClose={onClose}
      command={
        to === 0 ? undefined : `slipway rollback ${serviceArgs(target)} --to ${to}${secrets === "previous" ? " --secrets previous" : ""}`
      }
      onSubmit={rollBack}
    >
      <Loaded query={plan}>
        {({ changes, dependents }) => (
          <>
            {options.length > 0 && (
              <fieldset className="secret-choice">
                <legend>A secret has changed. Which versions should run?</legend>
                {options.map((each) => (
                  <Checkbox
                    key={each.secrets}
                    type="radio"
                    name="secrets"
                    label={`${words(each.secrets)} secrets`}
                    hint={each.to === 0 ? sentence(each.description) : `Restores ${each.description}`}
                    checked={each.secrets === secrets}
                    disabled={each.to === 0}
                    onChange={() => setPicked(each.secrets)}
                  />
                ))}
              </fieldset>
            )}
            {choices.length > 0 && (
              <Select
                label="Restore"
                value={chosen ?? to}
                onChange={(event) => setChosen(Number(event.target.value))}
                options={[...(to === 0 ? [["0", "Choose a deployment"] satisfies Option] : []), ...choices.map(option)]}
              />
            )}
            {failure && (
              <Callout tone="danger" title={`${restored?.release ?? ""} ${failure}`}>
                Restore it only if the cause was outside the release.
              </Callout>
            )}
            <Dependents dependents={dependents} />
            {verdict && <Shipment verdict={verdict} changes={changes} />}
            {waits && <Callout tone="warning">The rollback waits until its gates are open.</Callout>}
          </>
        )}
      </Loaded>
      <Reason reason={reason} canBreakGlass={canBreakGlass} refusal={refusal} />
    </FormDialog>
  );
}
