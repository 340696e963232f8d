import { useQuery } from "@connectrpc/connect-query";
import { ShieldCheck, Tag } from "lucide-react";
import { type Owned, OwnershipService } from "@proto/ownership_pb";
import { RepoService } from "@proto/repos_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input, Select } from "@/components/Form";
import { Card } from "@/components/Layout";
import { RemoveButton } from "@/components/RemoveButton";
import { Empty, Loaded } from "@/components/States";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";

const kinds: Record<string, string> = { secret: "Secret", volume: "Volume", host: "Host name" };

export function Ownership({ tenant }: { tenant: string }) {
  const { manage } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const owned = useQuery(OwnershipService.method.listOwned, { tenant });
  const release = ({ environment, service, kind, name }: Owned) => ({ tenant, environment, service, kind, name });
  return (
    <Card
      title="Ownership"
      lead="These stay behind their service’s gates until an admin releases them, also after the service is removed."
      actions={
        manage && (
          <Button icon={Tag} onClick={() => open(<AssignDialog tenant={tenant} onClose={close} />)}>
            Assign image tag
          </Button>
        )
      }
    >
      <Loaded query={owned}>
        {({ owned: rows }) =>
          rows.length === 0 ? (
            <Empty icon={ShieldCheck} title="Nothing is owned">
              <p>A service with a policy or approvals owns the environment secrets, volumes and host names that it asks for.</p>
            </Empty>
          ) : (
            <Table
              rows={rows}
              rowKey={({ environment, service, kind, name }) => `${environment}/${service}/${kind}/${name}`}
              columns={[
                { title: "Name", cell: ({ name }) => <strong>{name}</strong> },
                { title: "Kind", cell: ({ kind }) => kinds[kind] ?? kind },
                { title: "Owner", cell: ({ environment, service }) => `${service} in ${environment}` },
                { title: "State", cell: ({ inUse }) => (inUse ? <Badge tone="active">In use</Badge> : <Badge>Not in use</Badge>) },
                manage && {
                  cell: (row) =>
                    !row.inUse && (
                      <RemoveButton
                        verb="Release"
                        name={row.name}
                        consequence={`Other deployments can then have it without passing the gates of ${row.service}.`}
                        change={{ case: "releaseOwned", value: release(row) }}
                        onConfirm={() => act(OwnershipService.method.releaseOwned, release(row))}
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

function AssignDialog({ tenant, onClose }: { tenant: string; onClose: () => void }) {
  const links = useQuery(RepoService.method.listRepos, { tenant }).data?.repos ?? [];
  return (
    <FormDialog
      title="Assign an image tag"
      description="Releases that are made from what this repository pushes under the tag then meet the provenance gate."
      submit="Assign"
      onSubmit={(values) => act(OwnershipService.method.assignTag, { tenant, tag: values("tag").trim(), repo: values("repo") })}
      onClose={onClose}
      command={`slipway image assign NAME:TAG --repo REPO --tenant ${tenant}`}
    >
      <Input name="tag" label="Tag" required placeholder="base:stable" />
      <Select name="repo" label="Repository" options={links.map(({ id, name, path }) => [id, path ? `${name} (${path})` : name])} />
    </FormDialog>
  );
}
