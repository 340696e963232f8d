import { ActionsService } from "@proto/actions_pb";
import { act } from "@/api/action";
import { useSession } from "@/app/session";
import { FormDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { PlacementFields, placementOf } from "./PlacementFields";

export function ServeLabelDialog({ tenants, onClose }: { tenants: string[]; onClose: () => void }) {
  const needsToken = useSession().clusterRole !== "admin";
  const save = (values: Values) =>
    act(ActionsService.method.serveLabel, {
      tenant: values("tenant"),
      url: values("url").trim(),
      label: values("label").trim(),
      image: values("image").trim(),
      runnerImage: values("runnerImage").trim(),
      max: Number(values("max")),
      forgeToken: values("token").trim(),
      ...placementOf(values),
      createOnly: true,
    });
  return (
    <FormDialog
      title="Serve a label"
      description="Slipway checks its access to the forge, and installs a webhook."
      submit="Serve"
      onSubmit={save}
      onClose={onClose}
      command="slipway actions serve add URL --label NAME"
    >
      <Input name="url" label="Organization or repository" type="url" required placeholder="https://github.com/acme" />
      <div className="field-row">
        <Input name="label" label="Label" required placeholder="slipway" />
        <Select name="tenant" label="Tenant" options={tenants} />
      </div>
      {needsToken && (
        <Input
          name="token"
          label="Your access token"
          type="password"
          required
          hint="It proves that you may add runners, and is not stored."
        />
      )}
      <Input name="max" label="Maximum concurrent jobs" type="number" min={1} placeholder="20" />
      <details>
        <summary>Images, agents and resources</summary>
        <Input name="image" label="Image" hint="Empty uses the forge’s own. For GitHub, it must have the runner program." />
        <Input name="runnerImage" label="Image of Gitea’s runner program" />
        <PlacementFields />
      </details>
    </FormDialog>
  );
}
