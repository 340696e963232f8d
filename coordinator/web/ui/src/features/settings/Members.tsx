import { useQuery } from "@connectrpc/connect-query";
import { Pencil, Plus, User, Users } from "lucide-react";
import { useState } from "react";
import { MemberService, type RoleBinding } from "@proto/signin_pb";
import { act, addOrEdit } from "@/api/action";
import { live } from "@/api/client";
import { roles, useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select, type Values } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { actorName } from "@/lib/format";
import { Invitations } from "./Invitations";

const nameOf = ({ user, group }: RoleBinding) => user || group;

/** A tenant's members, and for its admins the open invitations. */
export function TenantMembers({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  return (
    <>
      <Members tenant={tenant} />
      {manage && <Invitations tenant={tenant} />}
    </>
  );
}

/** The empty tenant stands for all tenants, on a cluster administrator's page. */
export function Members({ tenant }: { tenant: string }) {
  const manage = useAccess(tenant).manage || !tenant;
  const scope = { tenant, allTenants: !tenant };
  const [dialog, open, close] = useDialog();
  const members = useQuery(MemberService.method.listRoleBindings, scope, live);
  const edit = (member?: RoleBinding) => open(<MemberDialog tenant={tenant} member={member} onClose={close} />);
  return (
    <Card
      title={tenant ? "Members" : "Roles in all tenants"}
      lead={tenant ? "If several entries match a user, the highest role applies." : "An admin here also administers the cluster."}
      actions={
        manage && (
          <Button icon={Plus} onClick={() => edit()}>
            Add member
          </Button>
        )
      }
    >
      <Loaded query={members}>
        {({ bindings }) =>
          bindings.length === 0 ? (
            <Empty icon={Users} title="No members">
              <p>Only tokens and users with a cluster-wide role have access. An admin can add a user or a group.</p>
            </Empty>
          ) : (
            <Table
              rows={bindings}
              rowKey={({ user, group }) => `${user}/${group}`}
              columns={[
                {
                  title: "Member",
                  cell: (member) => (
                    <span className="inline">
                      {member.group ? <Users size={15} role="img" aria-label="Group" /> : <User size={15} />}
                      <strong>{nameOf(member)}</strong>
                      {member.displayName !== member.user && <span className="muted">{member.displayName}</span>}
                      {member.guest && (
                        <Badge
                          tone="warning"
                          title="A guest’s approvals count only after a cluster administrator has confirmed the account"
                        >
                          Guest
                        </Badge>
                      )}
                    </span>
                  ),
                },
                { title: "Role", cell: ({ role }) => <Badge tone={role === "admin" ? "active" : "neutral"}>{role}</Badge> },
                {
                  title: "Added",
                  cell: ({ createdAt, createdBy }) => (
                    <>
                      <Ago at={createdAt} /> by {actorName(createdBy)}
                    </>
                  ),
                },
                manage && {
                  cell: (member) => (
                    <div className="actions">
                      <Button variant="quiet" icon={Pencil} label={`Change the role of ${nameOf(member)}`} onClick={() => edit(member)} />
                      <RemoveButton
                        verb="Remove"
                        name={nameOf(member)}
                        consequence="The access that this entry gives ends immediately."
                        change={{ case: "removeRoleBinding", value: { ...scope, user: member.user, group: member.group } }}
                        onConfirm={() => act(MemberService.method.removeRoleBinding, { ...scope, user: member.user, group: member.group })}
                      />
                    </div>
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

function MemberDialog({ tenant, member, onClose }: { tenant: string; member: RoleBinding | undefined; onClose: () => void }) {
  const [kind, setKind] = useState("user");
  const save = (values: Values) => {
    const subject = member ? { user: member.user, group: member.group } : { [kind]: values("name").trim() };
    return act(MemberService.method.setRoleBinding, {
      tenant,
      allTenants: !tenant,
      role: values("role"),
      ...subject,
      ...addOrEdit(member),
    });
  };
  return (
    <FormDialog
      title={member ? `Change the role of ${nameOf(member)}` : "Add a member"}
      submit="Save"
      onSubmit={save}
      onClose={onClose}
      description="A viewer reads. A member also starts and controls runs. An admin also changes settings."
    >
      {!member && (
        <div className="field-row">
          <Input
            name="name"
            label="Name"
            required
            hint={kind === "user" ? "Someone who has never signed in needs an invitation." : "PROVIDER:GROUP"}
          />
          <Select
            label="Type"
            value={kind}
            onChange={(event) => setKind(event.target.value)}
            options={[
              ["user", "User"],
              ["group", "Group"],
            ]}
          />
        </div>
      )}
      <Select name="role" label="Role" defaultValue={member?.role ?? "member"} options={roles} />
    </FormDialog>
  );
}
