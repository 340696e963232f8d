import { useQuery } from "@connectrpc/connect-query";
import { Lock } from "lucide-react";
import { useLocation } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { TenantService } from "@proto/selfservice_pb";
import { act } from "@/api/action";
import { queryClient } from "@/api/client";
import { useSession } from "@/app/session";
import { Checkbox, Form, Input, type Values } from "@/components/Form";
import { Card, Facts, Page } from "@/components/Layout";
import { Empty } from "@/components/States";
import { bytes } from "@/lib/format";
import { paths } from "@/lib/paths";

export default function NewTenantPage() {
  const [, navigate] = useLocation();
  const { canCreateTenant, clusterRole } = useSession();
  const governs = clusterRole === "admin";
  const quota = useQuery(TenantService.method.getTenantTemplate, {}, { enabled: !governs }).data?.template?.quota;
  const create = async (values: Values) => {
    const grants = values("host") ? ["host_access"] : [];
    if (governs)
      await act(IdentityService.method.createTenant, { id: values("name"), grants, restricted: !values("host"), createOnly: true });
    else await act(TenantService.method.createOwnTenant, { name: values("name"), createOnly: true });
    await queryClient.invalidateQueries(); // the tenant's page needs the new role
    navigate(paths.tenant(values("name")));
  };
  const lead = `A tenant holds a team’s repositories, runs and secrets.${governs ? "" : " You become its admin."}`;
  return (
    <Page title="Create a tenant" lead={lead} narrow>
      <Card padded>
        {canCreateTenant || governs ? (
          <Form submit="Create tenant" onSubmit={create}>
            <Input
              name="name"
              label="Name"
              required
              maxLength={63}
              pattern="[a-z0-9\-]+"
              placeholder="payments"
              hint="Lowercase letters, digits and hyphens. It cannot be changed."
            />
            {governs && (
              <Checkbox
                name="host"
                label="Allow host access"
                hint="Its steps can then run outside containers and use the host’s Docker engine. Allow it only for a team that you trust with the shared hosts."
              />
            )}
            {quota && (
              <Facts
                rows={[
                  ["Running steps", quota.runningSteps || "No limit"],
                  ["CPUs", Number(quota.cpuMillis) / 1000 || "No limit"],
                  ["Memory", quota.memoryBytes ? bytes(Number(quota.memoryBytes)) : "No limit"],
                ]}
              />
            )}
          </Form>
        ) : (
          <Empty icon={Lock} title="You cannot create a tenant">
            <p>Self-service is not open to your groups, or you have reached your limit. Ask a cluster administrator.</p>
          </Empty>
        )}
      </Card>
    </Page>
  );
}
