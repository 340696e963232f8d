import { type Deployment, HostingService, type Service } from "@proto/hosting_pb";
import { PromotionService } from "@proto/promotions_pb";
import { SecretService } from "@proto/secrets_pb";
import { act } from "@/api/action";
import { FormDialog } from "@/components/Dialog";
import { Preview } from "@/components/Effects";
import { Input, TextArea } from "@/components/Form";
import { warn } from "@/components/Toasts";
import { secretContent } from "@/lib/input";
import type { ServiceKey } from "@/lib/paths";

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

export function RestartDialog({ target, onClose }: Omit<Props, "service">) {
  return (
    <FormDialog
      title={`Restart ${placeOf(target)}?`}
      description="A rollout replaces the instances, and keeps the release. The new ones receive the current versions of their secrets."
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

export function CancelRolloutDialog({
  target,
  deployment,
  onClose,
}: Omit<Props, "service"> & { deployment: Pick<Deployment, "release" | "number"> }) {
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

export function UnblockDialog({ service, release, onClose }: { service: string; release: string; onClose: () => void }) {
  return (
    <FormDialog
      title={`Unblock ${service} ${release}?`}
      description="It can be deployed again, under the usual gates."
      submit="Unblock"
      onClose={onClose}
      command={`slipway release unblock ${release} --service ${service}`}
      onSubmit={(values) => act(PromotionService.method.unblockRelease, { service, release, reason: values("reason") })}
    >
      <Preview change={{ case: "unblockRelease", value: { service, release } }} />
      <Input name="reason" label="Reason" hint="Optional." />
    </FormDialog>
  );
}

interface SecretProps {
  tenant: string;
  environment: string;
  name: string;
  onClose: () => void;
}

export function SetSecretDialog({ tenant, environment, name, onClose }: SecretProps) {
  const save = (text: string) =>
    act(SecretService.method.setSecret, { tenant, name, environment, content: secretContent(text), createOnly: true });
  return (
    <FormDialog
      title={`Set the secret ${name} for ${environment}`}
      description={`Services in ${environment} receive this value with their next deployment or restart.`}
      submit="Save"
      onClose={onClose}
      command={`slipway secret set ${name} --tenant ${tenant} --environment ${environment}`}
      onSubmit={(values) => save(values("value")).then(warn)}
    >
      <TextArea name="value" label="Value" required rows={3} autoFocus />
    </FormDialog>
  );
}
