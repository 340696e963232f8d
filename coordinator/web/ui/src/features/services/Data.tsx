import { useQuery } from "@connectrpc/connect-query";
import { Database } from "lucide-react";
import type { ReactNode } from "react";
import { type Backup, type BackupSchedule, BackupService, type ServiceDatabase } from "@proto/backups_pb";
import { act, report } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty } from "@/components/States";
import { StatusBadge, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago, ExactTime } from "@/components/Time";
import { bytes, sentence, shortId, shortImage, words } from "@/lib/format";
import { AwsResources } from "./AwsResources";
import type { SectionProps } from "./EnvironmentTab";
import { BackupState } from "./Parts";

const listed = 20;

/** The service's databases, backups and AWS resources. */
export function Data({ target, service: { data, volumes, tenant } }: SectionProps) {
  const databases = data?.databases ?? [];
  const paths = [
    ...databases.map(({ volume }) => volume).filter(Boolean),
    ...volumes.filter(({ path }) => path).map(({ name }) => `${target.environment}/${target.service}/${name}`),
  ];
  return (
    <>
      {databases.length > 0 && <Databases databases={databases} />}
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

function Databases({ databases }: { databases: ServiceDatabase[] }) {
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
        ]}
      />
    </Card>
  );
}

function Outcome({ badge, error }: { badge: ReactNode; error: string }) {
  return (
    <div>
      {badge}
      {error && (
        <p className="pre-wrap">
          <WithCode text={sentence(error)} />
        </p>
      )}
    </div>
  );
}

interface BackupsProps extends Pick<SectionProps, "target"> {
  tenant: string;
  volumes: string[];
  schedules: BackupSchedule[];
}

function Backups({ target: { service, environment }, tenant, volumes, schedules }: BackupsProps) {
  const { data } = useQuery(BackupService.method.listBackups, { service, environment, limit: listed }, { refetchInterval: 3000 });
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const rows = volumes.map((volume) => ({ volume, schedule: schedules.find((entry) => entry.volume === volume) }));
  const backUp = (volume: string) => report(act(BackupService.method.startBackup, { volume }), `Backing up ${volume}`);
  const usage = data?.quotaBytes ? `The tenant's backups use ${bytes(Number(data.usedBytes))} of ${bytes(Number(data.quotaBytes))}.` : "";
  return (
    <>
      <Card title="Backups" lead={usage}>
        <Table
          rows={rows}
          rowKey={({ volume }) => volume}
          columns={[
            { title: "Volume", cell: ({ volume }) => <strong>{volume}</strong> },
            { title: "Schedule", cell: ({ schedule }) => (schedule ? `${schedule.schedule}, keeps ${schedule.keep}` : "None") },
            {
              title: "State",
              cell: ({ schedule }) =>
                schedule && <Outcome badge={<BackupState state={schedule.state} error={schedule.error} />} error={schedule.error} />,
            },
            { title: "Last good", cell: ({ schedule }) => <Ago at={schedule?.lastGood?.startedAt} /> },
            { title: "Due", cell: ({ schedule }) => <ExactTime at={schedule?.dueAt} /> },
            operate && { cell: ({ volume }) => <Button onClick={() => backUp(volume)}>Back up now</Button> },
          ]}
        />
      </Card>
      {data && data.backups.length > 0 && (
        <Card title="Recent backups and restores" lead={data.truncated && <WithCode text="`slipway volume backups` lists older ones." />}>
          <Table
            rows={data.backups}
            rowKey={({ id }) => id}
            columns={[
              {
                title: "ID",
                cell: ({ id }) => (
                  <code className="numeric" title={id}>
                    {shortId(id)}
                  </code>
                ),
              },
              { title: "Volume", cell: ({ volume }) => <span className="numeric">{volume}</span> },
              { title: "Kind", cell: ({ kind }) => words(kind) },
              { title: "State", cell: ({ state, error }) => <Outcome badge={<StatusBadge state={state} />} error={error} /> },
              { title: "Release", cell: ({ release }) => release },
              {
                title: "Size",
                cell: ({ storedBytes }) => storedBytes > 0 && <span className="numeric">{bytes(Number(storedBytes))}</span>,
              },
              { title: "Started", cell: ({ startedAt }) => <Ago at={startedAt} /> },
              operate && {
                cell: (backup) =>
                  backup.kind !== "restore" &&
                  backup.state === "succeeded" && (
                    <Button onClick={() => open(<RestoreDialog backup={backup} onClose={close} />)}>Restore…</Button>
                  ),
              },
            ]}
          />
        </Card>
      )}
      {dialog}
    </>
  );
}

function RestoreDialog({ backup: { id, volume, startedAt }, onClose }: { backup: Backup; onClose: () => void }) {
  return (
    <FormDialog
      title={`Restore ${volume}?`}
      description="Once the backup is restored and verified, it replaces the volume and the instance restarts. Newer data is permanently lost."
      submit="Restore"
      danger
      onClose={onClose}
      command={`slipway volume restore ${volume} --backup ${id}`}
      onSubmit={(values) => act(BackupService.method.startRestore, { volume, backup: id, confirm: values("confirm") })}
    >
      <p>
        The backup was taken at <ExactTime at={startedAt} />.
      </p>
      <Input name="confirm" label="Volume" hint={`Type ${volume} to confirm.`} required autoFocus autoComplete="off" />
    </FormDialog>
  );
}
