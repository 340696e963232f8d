import { useQuery } from "@connectrpc/connect-query";
import { Plus } from "lucide-react";
import { Link } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { JoinDialog } from "@/features/fleet/JoinDialog";

export function Agents({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const pools = useQuery(
    IdentityService.method.listPools,
    {},
    { ...live, select: ({ pools }) => pools.filter((pool) => pool.shared || pool.tenant === tenant) },
  );
  return (
    <Card
      title="Agent pools"
      lead={
        <>
          The pools that run this tenant’s steps. <Link href="/fleet/agents">See their agents</Link>.
        </>
      }
    >
      <Loaded query={pools}>
        {(rows) => (
          <Table
            rows={rows}
            rowKey={({ name }) => name}
            columns={[
              { title: "Pool", cell: ({ name }) => <strong>{name}</strong> },
              {
                title: "Used by",
                cell: ({ shared }) => (shared ? <Badge>All tenants</Badge> : <Badge tone="active">This tenant only</Badge>),
              },
              { title: "Agents", cell: ({ agents }) => agents },
              manage && {
                cell: ({ name, shared }) =>
                  !shared && (
                    <Button icon={Plus} onClick={() => open(<JoinDialog pool={name} onClose={close} />)}>
                      Add agents
                    </Button>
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
