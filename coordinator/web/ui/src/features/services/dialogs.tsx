import { useQuery } from "@connectrpc/connect-query";
import { useState } from "react";
import { useLocation } from "wouter";
import { DeployService } from "@proto/deploy_pb";
import { type Deployment, HostingService, type Service } from "@proto/hosting_pb";
import { act } from "@/api/action";
import { FormDialog } from "@/components/Dialog";
import { Input, Select } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { BreakGlass } from "@/features/promotions/PromoteDialog";
import { paths, type ServiceKey } from "@/lib/paths";
import { Changes } from "./Changes";

interface Props {
  target: ServiceKey;
  service: Service;
  onClose: () => void;
}

/** Returns the arguments that name a service in the CLI. */
export function serviceArgs({ service, environment, sandbox }: ServiceKey, ...more: string[]): string {
  return [environment, ...more, "--service", service, ...(sandbox ? ["--sandbox", sandbox] : [])].join(" ");
}

const placeOf = ({ service, environment, sandbox }: ServiceKey) => `${service} in ${sandbox || environment}`;

export function canRestore({ number, phase, verification }: Deployment, current: number): boolean {
  return number < current && phase === "succeeded" && verification !== "failed";
}

export function RollbackDialog({ target, service, to: preset, onClose }: Props & { to?: number }) {
  const list = useQuery(HostingService.method.listDeployments, target);
  const from = list.data?.current ?? 0;
  const choices =
    list.data?.deployments.filter((deployment) => canRestore(deployment, from) || deployment.number === service.rollbackTarget) ?? [];
  const [chosen, setChosen] = useState(preset);
  const [breakGlass, setBreakGlass] = useState(false);
  const [, navigate] = useLocation();
  const to = chosen ?? (service.rollbackTarget || undefined);
  const diff = useQuery(HostingService.method.diffDeployments, { ...target, from, to }, { enabled: from > 0 && to !== undefined });
  return (
    <FormDialog
      title={`Roll back ${placeOf(target)}?`}
      description="It restores the release, configuration and secret versions of an earlier deployment. Data and migrations are not undone."
      submit="Roll back"
      danger
      disabled={to === undefined}
      onClose={onClose}
      command={to === undefined ? undefined : `slipway rollback ${serviceArgs(target)} --to ${to}`}
      onSubmit={(values) =>
        act(DeployService.method.rollback, {
          service: target.service,
          environment: target.environment,
          to,
          note: values("note"),
          breakGlass,
        }).then(({ deployment, promotion }) => {
          // Without a deployment, a gate is closed. The promotion's page says which.
          if (!deployment && promotion && promotion.state !== "queued") navigate(paths.promotion(promotion.id));
        })
      }
    >
      <Loaded query={list}>
        {() =>
          to === undefined ? (
            <Callout tone="neutral">
              There is no earlier good deployment with another release or configuration. To restore a specific one, choose it under History.
            </Callout>
          ) : (
            <>
              <Select
                label="Restore"
                value={to}
                onChange={(event) => setChosen(Number(event.target.value))}
                options={choices.map(({ number, release, commit }) => [
                  String(number),
                  `Deployment ${number}: ${release}${commit && ` (${commit.slice(0, 8)})`}`,
                ])}
              />
              <Card>
                <Loaded query={diff}>{({ changes }) => <Changes changes={changes} from="Now" to="Afterwards" />}</Loaded>
              </Card>
            </>
          )
        }
      </Loaded>
      <Input
        name="note"
        label="Reason"
        required={breakGlass}
        hint={breakGlass ? "Required. It is recorded for the review." : "Optional."}
        autoFocus
      />
      <BreakGlass checked={breakGlass} onChange={setBreakGlass} />
    </FormDialog>
  );
}

export function RestartDialog({ target, service, onClose }: Props) {
  return (
    <FormDialog
      title={`Restart ${placeOf(target)}?`}
      description={`A rollout replaces the instances of ${service.release}. The new ones receive the current versions of their secrets.`}
      submit="Restart"
      onClose={onClose}
      command={`slipway service restart ${serviceArgs(target)}`}
      onSubmit={(values) => act(HostingService.method.restartService, { ...target, note: values("note") })}
    >
      <Input name="note" label="Reason" hint="Optional." />
    </FormDialog>
  );
}

export function ScaleDialog({ target, service, onClose }: Props) {
  const configured = service.current?.config.find(({ key }) => key === "replicas")?.value ?? "";
  const scale = (text: string) => act(HostingService.method.scaleService, { ...target, replicas: text === "" ? undefined : Number(text) });
  return (
    <FormDialog
      title={`Scale ${placeOf(target)}`}
      description="The number applies until a deployment changes the one in the service file."
      submit="Scale"
      onClose={onClose}
      command={`slipway service scale ${serviceArgs(target, "REPLICAS")}`}
      onSubmit={(values) => scale(values("replicas"))}
    >
      <Input
        name="replicas"
        label="Replicas"
        type="number"
        min={0}
        max={200}
        defaultValue={service.replicas}
        hint={
          service.autoscaling.some(({ process }) => !process)
            ? "A number suspends autoscaling, and 0 stops the service. Leave it empty to resume autoscaling."
            : `0 stops the service. Leave it empty to return to the configured number, ${configured}.`
        }
      />
    </FormDialog>
  );
}

export function CancelRolloutDialog({ target, deployment, onClose }: Omit<Props, "service"> & { deployment: Deployment }) {
  return (
    <FormDialog
      title={`Cancel the rollout of ${deployment.release}?`}
      description="Its instances stop, and the previous release keeps serving."
      submit="Cancel rollout"
      danger
      onClose={onClose}
      command={`slipway service cancel ${serviceArgs(target)}`}
      onSubmit={(values) => act(HostingService.method.cancelDeployment, { ...target, number: deployment.number, note: values("note") })}
    >
      <Input name="note" label="Reason" hint="Optional." />
    </FormDialog>
  );
}
