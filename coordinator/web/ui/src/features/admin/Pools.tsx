import { useQuery } from "@connectrpc/connect-query";
import { Plus } from "lucide-react";
import { Link } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Option, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { JoinDialog } from "@/features/fleet/JoinDialog";

export function Pools() {
  const [dialog, open, close] = useDialog();
  const pools = useQuery(IdentityService.method.listPools, {}, live);
  return (
    <Card
      title="Agent pools"
      lead={
        <>
          Agents run steps and services. <Link href="/fleet/agents">See all agents</Link>.
        </>
      }
      actions={
        <Button icon={Plus} onClick={() => open(<PoolDialog onClose={close} />)}>
          New pool
        </Button>
      }
    >
      <Loaded query={pools}>
        {({ pools: rows }) => (
          <Table
            rows={rows}
            rowKey={({ name }) => name}
            columns={[
              { title: "Pool", cell: ({ name }) => <strong>{name}</strong> },
              {
                title: "Used by",
                cell: ({ shared, tenant }) => (shared ? <Badge>All tenants</Badge> : <Badge tone="active">{tenant}</Badge>),
              },
              { title: "Agents", cell: ({ agents }) => agents },
              {
                cell: ({ name }) => (
                  <div className="actions">
                    {name !== "default" && (
                      <RemoveButton
                        verb="Remove"
                        name={name}
                        consequence="Only a pool without agents can be removed."
                        onConfirm={() => act(IdentityService.method.removePool, { name })}
                      />
                    )}
                    <Button icon={Plus} onClick={() => open(<JoinDialog pool={name} onClose={close} />)}>
                      Add agents
                    </Button>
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

function PoolDialog({ onClose }: { onClose: () => void }) {
  const users: Option[] = [["", "All tenants"], ...useSession().tenants.map(({ tenant }) => tenant)];
  const create = (values: Values) =>
    act(IdentityService.method.createPool, {
      name: values("name").trim(),
      tenant: values("tenant"),
      shared: !values("tenant"),
      createOnly: true,
    });
  return (
    <FormDialog
      title="Create a pool"
      description="A pool keeps hosts apart, for one tenant or for one environment."
      submit="Create pool"
      onSubmit={create}
      onClose={onClose}
    >
      <Input name="name" label="Name" required placeholder="production" />
      <Select name="tenant" label="Used by" options={users} />
    </FormDialog>
  );
}
