import { useState } from "react";
import { useLocation } from "wouter";
import { type Policy, PolicyService } from "@proto/policy_pb";
import { act, addOrEdit } from "@/api/action";
import { useSession } from "@/app/session";
import { Select, TextArea, type Values } from "@/components/Form";
import { ReviewedFormDialog } from "@/components/ReviewedFormDialog";
import { toast, warn } from "@/components/Toasts";
import { paths } from "@/lib/paths";

/** Returns the tenants whose policies the caller may change. The empty name is the cluster. */
export function useManagedScopes(): string[] {
  const { tenants, clusterRole } = useSession();
  return [...(clusterRole === "admin" ? [""] : []), ...tenants.filter(({ role }) => role === "admin").map(({ tenant }) => tenant)];
}

const example = `policy: production
applies: { tier: production }
promote:
  approvals: { count: 1 }
`;

/** Stores a new policy, or a new version of the given one. */
export function ApplyDialog({ policy, onClose }: { policy?: Policy; onClose: () => void }) {
  const [, navigate] = useLocation();
  const scopes = useManagedScopes();
  const [tenant, setTenant] = useState(policy?.tenant ?? scopes[0] ?? "");
  const request = (values: Values) => ({ tenant, cluster: !tenant, text: values("text"), file: "policy.yaml", ...addOrEdit(policy) });
  const preview = async (values: Values) => (await act(PolicyService.method.applyPolicy, { ...request(values), dryRun: true })).effects;
  const apply = async (values: Values) => {
    const response = await act(PolicyService.method.applyPolicy, request(values));
    if (!response.changed) toast("The current version already has this text.");
    warn({ warnings: response.warnings.map(({ line, message }) => (line > 0 ? `line ${line}: ${message}` : message)) });
    if (response.policy) navigate(paths.policy(response.policy.name, response.policy.tenant));
  };
  return (
    <ReviewedFormDialog
      title={policy ? `Edit ${policy.name}` : "Add a policy"}
      description="It takes effect immediately, also for waiting promotions and open pull requests."
      submit="Apply"
      preview={preview}
      onSubmit={apply}
      onClose={onClose}
      command={`slipway policy apply -f FILE ${tenant ? `--tenant ${tenant}` : "--cluster"}`}
    >
      {!policy && (
        <Select
          label="Owner"
          value={tenant}
          onChange={(event) => setTenant(event.target.value)}
          options={scopes.map((scope) => [scope, scope ? `Tenant ${scope}` : "Cluster"])}
        />
      )}
      <TextArea name="text" label="Policy file" required rows={14} defaultValue={policy?.text ?? example} />
    </ReviewedFormDialog>
  );
}
