import { Database } from "lucide-react";
import { type ServiceDatabase, VolumeService } from "@proto/backups_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Card } from "@/components/Layout";
import { Empty } from "@/components/States";
import { StatusBadge } from "@/components/Status";
import { Table } from "@/components/Table";
import { shortImage } from "@/lib/format";
import { AwsResources } from "./AwsResources";
import { Backups } from "./Backups";
import type { SectionProps } from "./section";
import { Outcome } from "./Outcome";
import { Volumes } from "./Volumes";

/** The service's databases, backups and AWS resources. */
export function Data({ target, service: { data, volumes, tenant } }: SectionProps) {
  const databases = data?.databases ?? [];
  const paths = [
    ...databases.map(({ volume }) => volume).filter(Boolean),
    ...volumes.filter(({ path }) => path).map(({ name }) => `${target.environment}/${target.service}/${name}`),
  ];
  return (
    <>
      {databases.length > 0 && <Databases target={target} tenant={tenant} databases={databases} />}
      {paths.length > 0 && !target.sandbox && <Volumes target={target} tenant={tenant} />}
      {paths.length > 0 && !target.sandbox && <Backups target={target} tenant={tenant} volumes={paths} schedules={data?.backups ?? []} />}
      {databases.length + paths.length === 0 && (
        <Card>
          <Empty icon={Database} title="No databases or volumes">
            <p>
              Add <code>resources</code> to the service file for a database, and <code>volumes</code> for files that outlive an instance.
            </p>
          </Empty>
        </Card>
      )}
      <AwsResources target={target} />
    </>
  );
}

interface DatabasesProps extends Pick<SectionProps, "target"> {
  tenant: string;
  databases: ServiceDatabase[];
}

function Databases({ target: { environment, service, sandbox }, tenant, databases }: DatabasesProps) {
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const rotate = (resource: string) =>
    open(
      <FormDialog
        title={`Rotate the password of ${resource}?`}
        description="The database restarts with a new password, and then the service. Its old instances cannot connect meanwhile."
        submit="Rotate"
        onClose={close}
        command={`slipway service rotate-password ${environment} ${resource} --service ${service}`}
        onSubmit={() => act(VolumeService.method.rotateDatabasePassword, { environment, service, resource })}
      />,
    );
  return (
    <Card title="Databases" lead="Only this service can reach them. Deploying it does not restart them.">
      <Table
        rows={databases}
        rowKey={({ name }) => name}
        columns={[
          { title: "Resource", cell: ({ name, service }) => <strong title={`--service ${service}`}>{name}</strong> },
          { title: "Type", cell: ({ type }) => type },
          { title: "State", cell: ({ state, message }) => <Outcome badge={<StatusBadge state={state} />} error={message} /> },
          { title: "Image", cell: ({ image }) => <code title={image}>{shortImage(image)}</code> },
          { title: "Variable", cell: ({ variable }) => <code>{variable}</code> },
          { title: "Agent", cell: ({ agent }) => agent },
          operate &&
            !sandbox && {
              cell: ({ name, state }) => state !== "removed" && <Button onClick={() => rotate(name)}>Rotate password…</Button>,
            },
        ]}
      />
      {dialog}
    </Card>
  );
}
