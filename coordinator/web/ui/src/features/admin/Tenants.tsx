import { useQuery } from "@connectrpc/connect-query";
import { Plus } from "lucide-react";
import { Link } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { paths } from "@/lib/paths";

export function Tenants() {
  const tenants = useQuery(IdentityService.method.listTenants, {});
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
                  <Link className="button" href={paths.settings(id, "members")} aria-label={`Members of ${id}`}>
                    Members
                  </Link>
                ),
              },
            ]}
          />
        )}
      </Loaded>
    </Card>
  );
}
