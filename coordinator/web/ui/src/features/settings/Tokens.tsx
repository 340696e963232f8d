import { useQuery } from "@connectrpc/connect-query";
import { KeyRound, Lock, Plus } from "lucide-react";
import { useState } from "react";
import { Link } from "wouter";
import { type CreateTokenResponse, IdentityService } from "@proto/identity_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { roles, useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Lifetime, NewToken } from "@/components/NewToken";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName } from "@/lib/format";

export function Tokens({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const [created, setCreated] = useState<CreateTokenResponse>();
  const tokens = useQuery(
    IdentityService.method.listTokens,
    {},
    { ...live, enabled: manage, select: ({ tokens }) => tokens.filter((token) => token.tenant === tenant) },
  );
  const create = async (values: Values) => {
    const request = { tenant, user: values("name").trim(), role: values("role"), ttlSeconds: Number(values("ttl")) };
    setCreated(await act(IdentityService.method.createToken, request));
  };
  const add = () =>
    open(
      <FormDialog
        title="Create a token"
        description={`It has one role in ${tenant} and no access to other tenants.`}
        submit="Create"
        onSubmit={create}
        onClose={close}
      >
        <Input name="name" label="Name" required placeholder="release-bot" hint="Runs and the audit log show this name." />
        <div className="field-row">
          <Select name="role" label="Role" defaultValue="member" options={roles} />
          <Lifetime />
        </div>
      </FormDialog>,
    );
  return (
    <Card
      title="API tokens"
      lead={
        <>
          For scripts and other systems. For your own use, create a <Link href="/account">personal token</Link>.
        </>
      }
      actions={
        manage && (
          <Button icon={Plus} onClick={add}>
            Create token
          </Button>
        )
      }
    >
      {tokens.data?.some(({ id }) => id === created?.token?.id) && <NewToken title="The token was created" secret={created?.secret} />}
      {!manage ? (
        <Empty icon={Lock} title="Only admins see API tokens">
          <p>Ask an admin of this tenant if a script needs one.</p>
        </Empty>
      ) : (
        <Loaded query={tokens}>
          {(rows) =>
            rows.length === 0 ? (
              <Empty icon={KeyRound} title="No API tokens">
                <p>
                  Create one and pass it to the CLI as <code>SLIPWAY_TOKEN</code>.
                </p>
              </Empty>
            ) : (
              <Table
                rows={rows}
                rowKey={({ id }) => id}
                columns={[
                  { title: "Name", cell: ({ user }) => <strong>{user}</strong> },
                  { title: "Role", cell: ({ role }) => <Badge>{role}</Badge> },
                  {
                    title: "Created",
                    cell: ({ createdAt, createdBy }) => (
                      <>
                        <Ago at={createdAt} /> by {actorName(createdBy)}
                      </>
                    ),
                  },
                  {
                    title: "Expires",
                    cell: ({ expiresAt, expired }) =>
                      expired ? <Badge tone="danger">Expired</Badge> : expiresAt ? <Ago at={expiresAt} /> : "Never",
                  },
                  {
                    cell: ({ id, user }) => (
                      <RemoveButton
                        verb="Revoke"
                        name={user}
                        consequence="Calls with this token fail immediately."
                        onConfirm={() => act(IdentityService.method.revokeToken, { token: id })}
                      />
                    ),
                  },
                ]}
              />
            )
          }
        </Loaded>
      )}
      {dialog}
    </Card>
  );
}
