import { useQuery } from "@connectrpc/connect-query";
import { Link2, Trash2 } from "lucide-react";
import { useState } from "react";
import { RemovalService } from "@proto/removal_pb";
import { InvitationService } from "@proto/setup_pb";
import { type User, UserService } from "@proto/signin_pb";
import { act, report } from "@/api/action";
import { live } from "@/api/client";
import { useSession } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { NewToken } from "@/components/NewToken";
import { RemovalDialog } from "@/components/RemovalDialog";
import { Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { Members } from "@/features/settings/Members";
import { actorName } from "@/lib/format";

export function Users() {
  const [dialog, open, close] = useDialog();
  const [link, setLink] = useState<{ user: string; url: string }>();
  const users = useQuery(UserService.method.listUsers, {}, live);
  const createLink = async (values: Values) => {
    const user = values("name").trim();
    setLink({ user, url: (await act(UserService.method.createSignInLink, { user })).url });
  };
  const askForLink = () =>
    open(
      <FormDialog
        title="Create a sign-in link"
        description="It signs one browser in as a local user, within an hour. Opening it uses it up, and so does a chat’s link preview."
        submit="Create link"
        onSubmit={createLink}
        onClose={close}
      >
        <Input
          name="name"
          label="User"
          required
          hint="An existing local user, or a new one without a role. A guest’s name starts with an underscore."
        />
      </FormDialog>,
    );
  return (
    <>
      <Card
        title="Users"
        lead="To add someone to a team, invite them under Members in the tenant’s settings."
        actions={
          <Button icon={Link2} onClick={askForLink}>
            Sign-in link
          </Button>
        }
      >
        <NewToken title={`Sign-in link for ${link?.user ?? ""}`} secret={link?.url} />
        <Loaded query={users}>
          {({ users: rows }) => (
            <Table
              rows={rows}
              rowKey={({ name }) => name}
              columns={[
                {
                  title: "User",
                  cell: ({ name, displayName, email }) => (
                    <div className="lines">
                      <strong>{name}</strong>
                      <small>{[displayName, email].filter((text) => text && text !== name).join(" · ")}</small>
                    </div>
                  ),
                },
                { title: "Account", cell: (user) => <Account user={user} /> },
                { title: "Signed in", cell: ({ signedInAt }) => (signedInAt ? <Ago at={signedInAt} /> : "Never") },
                { cell: (user) => <Actions user={user} /> },
              ]}
            />
          )}
        </Loaded>
        {dialog}
      </Card>
      <Members tenant="" />
    </>
  );
}

function Account({ user: { removed, guestOf, provider } }: { user: User }) {
  if (removed) return <Badge tone="danger">Removed</Badge>;
  return guestOf ? <Badge tone="warning">Guest of {actorName(guestOf)}</Badge> : provider;
}

function Actions({ user: { name, removed, guestOf } }: { user: User }) {
  const { actor } = useSession();
  const [dialog, open, close] = useDialog();
  if (removed) return <Button onClick={() => report(act(UserService.method.reinstateUser, { user: name }))}>Reinstate</Button>;
  const confirm = () =>
    open(
      <FormDialog
        title={`Confirm ${name}?`}
        description={`Confirm only if you know that this account does not belong to ${actorName(guestOf)}. Its approvals then count.`}
        submit="Confirm"
        onSubmit={() => act(InvitationService.method.confirmGuest, { user: name })}
        onClose={close}
      />,
    );
  return (
    <div className="actions">
      {guestOf && (guestOf === actor ? <small>Another administrator can confirm</small> : <Button onClick={confirm}>Confirm</Button>)}
      {actorName(actor) !== name && (
        <Button variant="quiet" icon={Trash2} label={`Remove ${name}`} onClick={() => open(<RemoveDialog user={name} onClose={close} />)} />
      )}
      {dialog}
    </div>
  );
}

function RemoveDialog({ user, onClose }: { user: string; onClose: () => void }) {
  const request = { user, revokeNamedTokens: true };
  const plan = useQuery(RemovalService.method.getUserRemovalPlan, request, { gcTime: 0 });
  return (
    <RemovalDialog
      verb="Remove"
      name={user}
      description="The user’s sessions, roles and tokens end immediately, and the user cannot sign in again."
      command={`slipway user rm ${user}`}
      plan={plan}
      onSubmit={(values) => act(UserService.method.removeUser, { ...request, reason: values("reason") })}
      onClose={onClose}
    />
  );
}
