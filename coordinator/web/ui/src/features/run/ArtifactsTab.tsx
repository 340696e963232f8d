import { useQuery } from "@connectrpc/connect-query";
import { Download, Package } from "lucide-react";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Artifact, Run } from "@proto/types_pb";
import { report } from "@/api/action";
import { runClient } from "@/api/client";
import { Button, CopyButton } from "@/components/Button";
import { Card } from "@/components/Layout";
import { Empty } from "@/components/States";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { bytes } from "@/lib/format";
import { httpUrl, paths } from "@/lib/paths";
import type { RunTabProps } from "./tab";

/** Returns, for each step, the artifacts of the latest attempt that has any. */
export function runArtifacts(run: Run): Artifact[] {
  return run.steps.flatMap((step) => step.attempts.findLast(({ artifacts }) => artifacts.length > 0)?.artifacts ?? []);
}

export function ArtifactsTab({ run }: RunTabProps) {
  const artifacts = runArtifacts(run);
  return (
    <div className="run-scroll">
      <Card>
        {artifacts.length > 0 ? (
          <ArtifactTable run={run} artifacts={artifacts} />
        ) : (
          <Empty icon={Package} title="No artifacts">
            <p>
              To keep files of a step, list them under <code>artifacts</code> in the workflow.
            </p>
          </Empty>
        )}
      </Card>
    </div>
  );
}

/** The browser fetches an artifact from the object store, so its content never has this origin. */
export async function download(run: Run, { step, path, attempt }: Artifact, logPath = false) {
  const url = httpUrl((await runClient.getArtifact({ run: run.id, step, path, attempt, logPath })).url);
  if (!url) throw new Error("the object store has no HTTP address; use slipway artifact get");
  const link = document.createElement("a");
  Object.assign(link, { href: url, download: "", target: "_blank", rel: "noreferrer" });
  link.click();
}

/** Adds expiry times, which a run's record lacks. A list that is summarized as "." is too long to load. */
function useExpiry(run: Run, artifacts: Artifact[]): Artifact[] {
  const first = artifacts[0];
  const scope = artifacts.every(({ step }) => step === first?.step) ? { step: first?.step, attempt: first?.attempt } : {};
  const enabled = run.final && artifacts.every(({ path }) => path !== ".");
  const listed = useQuery(RunService.method.listArtifacts, { run: run.id, ...scope }, { enabled }).data?.artifacts;
  const key = ({ step, attempt, path }: Artifact) => `${step}/${attempt}/${path}`;
  const details = new Map(listed?.map((artifact) => [key(artifact), artifact]));
  return artifacts.map((artifact) => details.get(key(artifact)) ?? artifact);
}

function expiry({ expiresAt, expired }: Artifact) {
  if (expired) return "Expired";
  return expiresAt ? <Ago at={expiresAt} /> : "Never";
}

export function ArtifactTable({ run, artifacts }: { run: Run; artifacts: Artifact[] }) {
  const rows = useExpiry(run, artifacts);
  return (
    <Table
      rows={rows}
      rowKey={({ step, path }) => `${step}/${path}`}
      columns={[
        { title: "File", cell: ({ path }) => <code>{path}</code> },
        { title: "Step", cell: ({ step, attempt }) => <Link href={paths.step(run.id, step, { attempt })}>{step}</Link> },
        { title: "Size", cell: ({ size }) => <span className="numeric">{bytes(size)}</span> },
        {
          title: "SHA-256",
          cell: ({ sha256 }) => (
            <span className="inline">
              <code className="muted">{sha256.slice(0, 12)}</code>
              <CopyButton text={sha256} label="Copy the checksum" />
            </span>
          ),
        },
        ...(rows.some(({ expiresAt }) => expiresAt) ? [{ title: "Expires", cell: expiry }] : []),
        {
          cell: (artifact) =>
            !artifact.expired && (
              <Button icon={Download} label={`Download ${artifact.path}`} onClick={() => report(download(run, artifact))}>
                Download
              </Button>
            ),
        },
      ]}
    />
  );
}
