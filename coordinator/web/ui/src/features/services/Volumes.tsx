import { useQuery } from "@connectrpc/connect-query";
import { VolumeService } from "@proto/backups_pb";
import { HostingService, type Volume } from "@proto/hosting_pb";
import { act } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { FormDialog, useDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Badge } from "@/components/Status";
import { Table } from "@/components/Table";
import { Elapsed, ExactTime } from "@/components/Time";
import { bytes, words } from "@/lib/format";
import type { SectionProps } from "./section";
import { Outcome } from "./Outcome";

const pathOf = ({ environment, service, name }: Volume) => `${environment}/${service}/${name}`;

/** The volumes of a service and its databases, with their retained copies. */
export function Volumes({ target: { service, environment }, tenant }: Pick<SectionProps, "target"> & { tenant: string }) {
  const { data } = useQuery(HostingService.method.listVolumes, { service, environment }, { refetchInterval: 3000 });
  const { operate } = useAccess(tenant);
  const [dialog, open, close] = useDialog();
  const move = () =>
    open(
      <FormDialog
        title={`Move the data of ${service}?`}
        description="The volumes are copied while the service runs. It then restarts on the other host, and no write is lost."
        submit="Move"
        onClose={close}
        command={`slipway service move ${environment} --service ${service}`}
        onSubmit={(values) => act(VolumeService.method.moveService, { environment, service, agent: values("agent") })}
      >
        <Input name="agent" label="Agent" hint="Optional. The default is the host with the most free memory." autoFocus />
      </FormDialog>,
    );
  const undo = (volume: string) =>
    open(
      <FormDialog
        title="Swap this copy back?"
        description="The instance restarts on this copy, which lacks all later writes. The present volume is kept for 7 days."
        submit="Swap back"
        danger
        onClose={close}
        command={`slipway volume undo ${volume}`}
        onSubmit={() => act(VolumeService.method.undoVolume, { volume, confirm: volume })}
      />,
    );
  return (
    <Card
      title="Volumes"
      lead="At risk is what the loss of the host would lose now."
      actions={operate && <Button onClick={move}>Move…</Button>}
    >
      <Table
        rows={data?.volumes.filter(({ sandbox }) => !sandbox) ?? []}
        rowKey={({ id }) => id}
        columns={[
          { title: "Volume", cell: (volume) => <strong>{pathOf(volume)}</strong> },
          { title: "State", cell: ({ state, message }) => <Outcome badge={<Badge>{words(state)}</Badge>} error={message} /> },
          { title: "Agent", cell: ({ agent }) => agent },
          { title: "At risk", cell: (volume) => <AtRisk volume={volume} /> },
          { title: "Retained size", cell: ({ retainedBytes }) => retainedBytes > 0 && bytes(Number(retainedBytes)) },
          { title: "Kept until", cell: ({ expiresAt }) => <ExactTime at={expiresAt} /> },
          operate && { cell: (volume) => volume.state === "retained" && <Button onClick={() => undo(pathOf(volume))}>Swap back…</Button> },
        ]}
      />
      {dialog}
    </Card>
  );
}

function AtRisk({ volume: { state, recoveryPoint } }: { volume: Volume }) {
  if (state !== "in_use" && state !== "unused") return null;
  if (!recoveryPoint) return "Everything";
  return (
    <span>
      The last <Elapsed of={{ startedAt: recoveryPoint }} />
    </span>
  );
}
