import { useQuery } from "@connectrpc/connect-query";
import { KeyRound, Plus } from "lucide-react";
import { useState } from "react";
import { type CreatePersonalTokenResponse, PersonalTokenService, SessionService, type User } from "@proto/signin_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { roles, useSession } from "@/app/session";
import { Button, Snippet } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { Card, Facts, Page } from "@/components/Layout";
import { Lifetime, NewToken } from "@/components/NewToken";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { withQuery } from "@/lib/paths";

export default function AccountPage() {
  const { user, actor } = useSession();
  return (
    <Page title="Account">
      {user ? (
        <>
          <Profile user={user} />
          <PersonalTokens />
        </>
      ) : (
        <Empty icon={KeyRound} title={`You are using the API ${actor}`}>
          <p>Sign in as a user to create personal tokens.</p>
        </Empty>
      )}
    </Page>
  );
}

function Profile({ user }: { user: User }) {
  const { clusterRole } = useSession();
  const forges = useQuery(SessionService.method.listSignInOptions, {}).data?.options.filter(
    (option) => option.linksAccount && option.name !== user.provider,
  );
  const link = forges?.map(({ name, displayName, loginUrl }) => (
    <a key={name} className="button" href={withQuery(loginUrl, { link: 1, next: "/account" })}>
      Link your {displayName || name} account
    </a>
  ));
  return (
    <Card title="Profile" actions={link} padded>
      <Facts
        rows={[
          ["User name", user.name],
          ["Name", user.displayName],
          ["Email", user.email],
          ["Provider", user.provider],
          ["Role in all tenants", clusterRole],
          [
            "Groups",
            user.groups.length > 0 && (
              <div className="chips">
                {user.groups.map((group) => (
                  <Badge key={group}>{group}</Badge>
                ))}
              </div>
            ),
          ],
          ["Forge accounts", user.accounts.map(({ login, url }) => `${login} at ${url}`).join(", ")],
        ]}
      />
    </Card>
  );
}

function PersonalTokens() {
  const { tenants } = useSession();
  const [dialog, open, close] = useDialog();
  const [created, setCreated] = useState<CreatePersonalTokenResponse>();
  const tokens = useQuery(PersonalTokenService.method.listPersonalTokens, {}, live);
  const create = async (values: Values) => {
    const request = { name: values("name").trim(), tenant: values("tenant"), role: values("role"), ttlSeconds: Number(values("ttl")) };
    setCreated(await act(PersonalTokenService.method.createPersonalToken, request));
  };
  const add = () =>
    open(
      <FormDialog
        title="Create a personal token"
        description="You can limit it to one tenant and to a lower role."
        submit="Create"
        onSubmit={create}
        onClose={close}
      >
        <div className="field-row">
          <Input name="name" label="Name" required placeholder="laptop" />
          <Lifetime />
          <Select name="tenant" label="Tenant" options={[["", "All of yours"], ...tenants.map(({ tenant }) => tenant)]} />
          <Select name="role" label="Highest role" options={[["", "Your own"], ...roles]} />
        </div>
      </FormDialog>,
    );
  return (
    <Card
      title="Personal tokens"
      lead="A personal token acts as you and never has more rights than you have."
      actions={
        <Button icon={Plus} onClick={add}>
          Create token
        </Button>
      }
    >
      {tokens.data?.tokens.some(({ id }) => id === created?.token?.id) && (
        <NewToken title="The token was created" secret={created?.secret} />
      )}
      <Loaded query={tokens}>
        {({ tokens: rows }) =>
          rows.length === 0 ? (
            <Empty icon={KeyRound} title="No personal tokens">
              <p>This command creates one for the CLI:</p>
              <Snippet text={`slipway login ${location.origin}`} />
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ id }) => id}
              columns={[
                { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                { title: "Scope", cell: ({ tenant, role }) => `${tenant || "All of your tenants"}${role && `, at most ${role}`}` },
                { title: "Created", cell: ({ createdAt }) => <Ago at={createdAt} /> },
                { title: "Expires", cell: ({ expiresAt }) => <Ago at={expiresAt} /> },
                {
                  cell: ({ id, name }) => (
                    <RemoveButton
                      verb="Revoke"
                      name={name}
                      consequence="Calls with this token fail immediately."
                      onConfirm={() => act(PersonalTokenService.method.revokePersonalToken, { id })}
                    />
                  ),
                },
              ]}
            />
          )
        }
      </Loaded>
      {dialog}
    </Card>
  );
}
