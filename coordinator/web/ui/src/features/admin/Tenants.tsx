import { useQuery } from "@connectrpc/connect-query";
import { Plus, Trash2 } from "lucide-react";
import { Link } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { RemovalService } from "@proto/removal_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemovalDialog } from "@/components/RemovalDialog";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { paths } from "@/lib/paths";

export function Tenants() {
  const tenants = useQuery(IdentityService.method.listTenants, {}, live);
  const [dialog, open, close] = useDialog();
  const create = (
    <Link className="button" href="/new-tenant">
      <Plus size={15} />
      New tenant
    </Link>
  );
  return (
    <Card title="Tenants" lead="A tenant holds a team’s repositories, runs and secrets." actions={create}>
      <Loaded query={tenants}>
        {({ tenants: rows }) => (
          <Table
            rows={rows}
            rowKey={({ id }) => id}
            columns={[
              {
                title: "Tenant",
                cell: ({ id }) => (
                  <Link href={paths.tenant(id)}>
                    <strong>{id}</strong>
                  </Link>
                ),
              },
              {
                title: "Steps run",
                cell: ({ hostAccess }) => (hostAccess ? <Badge tone="warning">With host access</Badge> : <Badge>In containers</Badge>),
              },
              { title: "Created", cell: ({ createdAt }) => <Ago at={createdAt} /> },
              {
                cell: ({ id }) => (
                  <div className="actions">
                    <Link className="button" href={paths.settings(id, "members")} aria-label={`Members of ${id}`}>
                      Members
                    </Link>
                    {id !== "default" && (
                      <Button
                        variant="quiet"
                        icon={Trash2}
                        label={`Delete ${id}`}
                        onClick={() => open(<DeleteDialog tenant={id} onClose={close} />)}
                      />
                    )}
                  </div>
                ),
              },
            ]}
          />
        )}
      </Loaded>
      {dialog}
    </Card>
  );
}

function DeleteDialog({ tenant, onClose }: { tenant: string; onClose: () => void }) {
  const plan = useQuery(RemovalService.method.getTenantRemovalPlan, { tenant }, { gcTime: 0 });
  return (
    <RemovalDialog
      verb="Delete"
      name={tenant}
      description="This permanently deletes the tenant’s roles, tokens, secrets and settings. Its name cannot be used again."
      command={`slipway tenant rm ${tenant}`}
      plan={plan}
      onSubmit={(values) =>
        act(RemovalService.method.deleteTenant, { tenant, confirm: values("confirm").trim(), reason: values("reason") })
      }
      onClose={onClose}
    >
      <Input name="confirm" label="Name of the tenant" required />
    </RemovalDialog>
  );
}
