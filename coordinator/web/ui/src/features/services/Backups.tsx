import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { type Backup, type BackupSchedule, BackupService, VolumeService } from "@proto/backups_pb";
import { act, report } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { StatusBadge, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago, ExactTime } from "@/components/Time";
import { bytes, shortId, words } from "@/lib/format";
import type { SectionProps } from "./section";
import { Outcome } from "./Outcome";
import { BackupState } from "./Parts";

const listed = 20;

const share = (used: bigint, quota: bigint) => `${bytes(Number(used))} of ${bytes(Number(quota))}`;

interface BackupsProps extends Pick<SectionProps, "target"> {
  tenant: string;
  volumes: string[];
  schedules: BackupSchedule[];
}

export function Backups({ target: { service, environment }, tenant, volumes, schedules }: BackupsProps) {
  const { data } = useQuery(
    BackupService.method.listBackups,
    { service, environment, limit: listed, allKinds: true },
    { refetchInterval: 3000 },
  );
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const rows = volumes.map((volume) => ({ volume, schedule: schedules.find((entry) => entry.volume === volume) }));
  const backUp = (volume: string) => report(act(BackupService.method.startBackup, { volume }), `Backing up ${volume}`);
  const verify = ({ volume, id }: Backup) =>
    report(act(VolumeService.method.verifyBackup, { volume, backup: id }), "Started a trial restore");
  const usage = data?.quotaBytes
    ? `The tenant's backups use ${share(data.usedBytes, data.quotaBytes)}, and its retained volumes ${share(data.retainedBytes, data.retainedQuotaBytes)}.`
    : "";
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
            {
              title: "Verified",
              cell: ({ schedule }) => schedule && (schedule.lastVerified ? <Ago at={schedule.lastVerified.verifiedAt} /> : "Not yet"),
            },
            { title: "Due", cell: ({ schedule }) => <ExactTime at={schedule?.dueAt} /> },
            operate && { cell: ({ volume }) => <Button onClick={() => backUp(volume)}>Back up now</Button> },
          ]}
        />
      </Card>
      {data && data.backups.length > 0 && (
        <Card
          title="Recent backups, restores and moves"
          lead={data.truncated && <WithCode text="`slipway volume backups` lists older ones." />}
        >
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
              { title: "Kind", cell: (backup) => <Kind backup={backup} /> },
              {
                title: "State",
                cell: ({ state, error, stage, verifyError, warning }) => (
                  <Outcome badge={<StatusBadge state={state} />} error={error || stage || verifyError || warning} />
                ),
              },
              { title: "Verified", cell: ({ verifiedAt, verifyError }) => (verifyError ? "Failed" : <Ago at={verifiedAt} />) },
              { title: "Release", cell: ({ release }) => release },
              {
                title: "Size",
                cell: ({ storedBytes, walBytes }) =>
                  storedBytes > 0 && <span className="numeric">{bytes(Number(storedBytes + walBytes))}</span>,
              },
              { title: "Started", cell: ({ startedAt }) => <Ago at={startedAt} /> },
              operate && { cell: (backup) => backup.coversUntil && <Button onClick={() => verify(backup)}>Verify</Button> },
              operate && {
                cell: (backup) =>
                  backup.coversUntil && <Button onClick={() => open(<RestoreDialog backup={backup} onClose={close} />)}>Restore…</Button>,
              },
            ]}
          />
        </Card>
      )}
      {dialog}
    </>
  );
}

function Kind({ backup: { kind, latest, discardedAfter } }: { backup: Backup }) {
  const notes = [latest && "latest", discardedAfter && "has discarded writes"].filter(Boolean);
  return [kind === "verify" ? "Trial restore" : words(kind), ...notes].join(", ");
}

function RestoreDialog({ backup, onClose }: { backup: Backup; onClose: () => void }) {
  const { id, volume, format, coversFrom, coversUntil, discardedAfter } = backup;
  const continuous = format === "postgres-base";
  const restore = (time: string, confirm: string) => {
    const at = time ? timestampFromDate(new Date(time)) : undefined;
    return act(BackupService.method.startRestore, { volume, backup: id, confirm, at, latest: !at });
  };
  return (
    <FormDialog
      title={`Restore ${volume}?`}
      description="Once the backup is restored, it replaces the volume and the instance restarts. The replaced volume is kept for 7 days."
      submit="Restore"
      danger
      onClose={onClose}
      command={`slipway volume restore ${volume} --backup ${id}${continuous ? " --latest" : ""}`}
      onSubmit={(values) => restore(values("at"), values("confirm"))}
    >
      {continuous ? (
        <>
          <p>
            The backup covers <ExactTime at={coversFrom} /> to <ExactTime at={coversUntil} />.
          </p>
          <Input name="at" type="datetime-local" step={1} label="Time" hint="In your time zone. Leave it empty for the latest." />
        </>
      ) : (
        <p>
          The backup was taken at <ExactTime at={coversFrom} />.
        </p>
      )}
      {discardedAfter && (
        <p>
          An earlier restore or undo has discarded its writes after <ExactTime at={discardedAfter} />. Restoring a later time brings them
          back.
        </p>
      )}
      <Input name="confirm" label="Volume" hint={`Type ${volume} to confirm.`} required autoFocus autoComplete="off" />
    </FormDialog>
  );
}
