import { useQuery } from "@connectrpc/connect-query";
import { useState } from "react";
import { ReleaseService } from "@proto/releases_pb";
import { act } from "@/api/action";
import { FormDialog } from "@/components/Dialog";
import { Input } from "@/components/Form";
import { Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { toast, warn } from "@/components/Toasts";
import { bytes } from "@/lib/format";

interface Props {
  service: string;
  onClose: () => void;
}

const consequence = "No rollback or promotion can deploy a deleted release. Its image is deleted too, unless something else needs it.";

async function deleteReleases(service: string, releases: string[]) {
  const response = await act(ReleaseService.method.deleteReleases, { service, releases });
  toast(`Deleted ${response.deleted.join(", ")}, and freed ${bytes(Number(response.freedBytes))}`);
  warn(response);
}

export function DeleteReleaseDialog({ service, release, onClose }: Props & { release: string }) {
  return (
    <FormDialog
      title={`Delete ${service} ${release}?`}
      description={consequence}
      submit="Delete"
      danger
      onClose={onClose}
      command={`slipway release rm ${release} --service ${service}`}
      onSubmit={() => deleteReleases(service, [release])}
    />
  );
}

/** Previews the deletion of all but the newest releases, and deletes exactly those that it has shown. */
export function DeleteOldReleasesDialog({ service, onClose }: Props) {
  const [keep, setKeep] = useState("5");
  const valid = /^\d{1,4}$/.test(keep);
  const plan = useQuery(
    ReleaseService.method.deleteReleases,
    { service, keep: valid ? Number(keep) : undefined, dryRun: true },
    { enabled: valid, gcTime: 0 },
  );
  const selected = plan.data?.deleted ?? [];
  return (
    <FormDialog
      title={`Delete old releases of ${service}?`}
      description={consequence}
      submit="Delete"
      danger
      disabled={selected.length === 0}
      onClose={onClose}
      command={`slipway release rm --service ${service} --keep ${valid ? keep : "N"}`}
      onSubmit={() => deleteReleases(service, selected)}
    >
      <Input
        label="Newest releases to keep"
        type="number"
        min={0}
        required
        value={keep}
        onChange={(event) => setKeep(event.target.value)}
      />
      {valid && (
        <Loaded query={plan}>
          {({ deleted, skipped }) => (
            <Callout tone="warning" title={deleted.length > 0 ? `Deletes ${deleted.join(", ")}` : "There is no release to delete"}>
              {skipped.map(({ name, reason }) => (
                <p key={name}>
                  {name} stays: it {reason}.
                </p>
              ))}
            </Callout>
          )}
        </Loaded>
      )}
    </FormDialog>
  );
}
