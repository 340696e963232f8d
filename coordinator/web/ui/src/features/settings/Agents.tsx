import { useQuery } from "@connectrpc/connect-query";
import { Plus } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";
import { IdentityService } from "@proto/identity_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { NewToken } from "@/components/NewToken";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";

export function Agents({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const [command, setCommand] = useState<string>();
  const pools = useQuery(
    IdentityService.method.listPools,
    {},
    { ...live, select: ({ pools }) => pools.filter((pool) => pool.shared || pool.tenant === tenant) },
  );
  const join = (pool: string) => {
    const create = async (values: Values) => {
      const { secret, addresses } = await act(IdentityService.method.createJoinToken, { pool, uses: Number(values("hosts")) });
      setCommand(`slipway agent join ${addresses[0] ?? "HOST:PORT"} --token ${secret}`);
    };
    open(
      <FormDialog
        title={`Add agents to ${pool}`}
        description="Creates a join token that is valid for one day."
        submit="Create join token"
        onSubmit={create}
        onClose={close}
        command={`slipway agent token create --pool ${pool}`}
      >
        <Input name="hosts" label="Number of hosts" type="number" min={1} defaultValue={1} required />
      </FormDialog>,
    );
  };
  return (
    <Card
      title="Agent pools"
      lead={
        <>
          The pools that run this tenant’s steps. <Link href="/fleet/agents">See their agents</Link>.
        </>
      }
    >
      <NewToken title="Run this on the new host, then slipway agent run" secret={command} />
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
                    <Button icon={Plus} onClick={() => join(name)}>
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
