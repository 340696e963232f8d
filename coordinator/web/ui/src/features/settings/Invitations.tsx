import { useQuery } from "@connectrpc/connect-query";
import { MailPlus } from "lucide-react";
import { useState } from "react";
import { type CreateInvitationResponse, InvitationService } from "@proto/setup_pb";
import { act } from "@/api/action";
import { live } from "@/api/client";
import { roles } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, type Option, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { NewToken } from "@/components/NewToken";
import { RemoveButton } from "@/components/RemoveButton";
import { Loaded } from "@/components/States";
import { AllClear, Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName, count } from "@/lib/format";

const day = 86400;
const lifetimes = [1, 7, 30].map((days): Option => [String(days * day), count(days, "day")]);

export function Invitations({ tenant }: { tenant: string }) {
  const [dialog, open, close] = useDialog();
  const [created, setCreated] = useState<CreateInvitationResponse>();
  const invitations = useQuery(InvitationService.method.listInvitations, { tenant }, live);
  const create = async (values: Values) =>
    setCreated(
      await act(InvitationService.method.createInvitation, {
        tenant,
        note: values("note"),
        role: values("role"),
        ttlSeconds: Number(values("ttl")),
      }),
    );
  const invite = () =>
    open(
      <FormDialog
        title={`Invite someone to ${tenant}`}
        description="You get a link to send privately. The first person who accepts it gets the role."
        submit="Create invitation"
        onSubmit={create}
        onClose={close}
        command={`slipway invitation create --tenant ${tenant}`}
      >
        <Input
          name="note"
          label="For"
          maxLength={100}
          placeholder="A name or an email address"
          hint="A reminder for this tenant’s admins."
        />
        <div className="field-row">
          <Select name="role" label="Role" defaultValue="member" options={roles} />
          <Select name="ttl" label="Expires after" defaultValue={7 * day} options={lifetimes} />
        </div>
      </FormDialog>,
    );
  const isOpen = invitations.data?.invitations.some(({ id }) => id === created?.invitation?.id);
  return (
    <Card
      title="Invitations"
      lead="For people who have never signed in."
      actions={
        <Button icon={MailPlus} onClick={invite}>
          Invite
        </Button>
      }
    >
      {isOpen && <NewToken title="Send this link" secret={created?.url} />}
      <Loaded query={invitations}>
        {({ invitations: rows }) =>
          rows.length === 0 ? (
            <AllClear>No invitation is open.</AllClear>
          ) : (
            <Table
              rows={rows}
              rowKey={({ id }) => id}
              columns={[
                { title: "For", cell: ({ note }) => <strong>{note || "Anyone with the link"}</strong> },
                { title: "Role", cell: ({ role }) => <Badge tone={role === "admin" ? "active" : "neutral"}>{role}</Badge> },
                { title: "Invited by", cell: ({ createdBy }) => actorName(createdBy) },
                { title: "Expires", cell: ({ expiresAt }) => <Ago at={expiresAt} /> },
                {
                  cell: ({ id, note }) => (
                    <RemoveButton
                      verb="Revoke"
                      name={note ? `the invitation for ${note}` : "the invitation"}
                      consequence="Its link stops working immediately."
                      onConfirm={() => act(InvitationService.method.revokeInvitation, { tenant, id })}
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
