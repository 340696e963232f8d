import { useQuery } from "@connectrpc/connect-query";
import { Download } from "lucide-react";
import { RunService } from "@proto/api_pb";
import type { Attempt, Run, Step } from "@proto/types_pb";
import { report } from "@/api/action";
import { Button } from "@/components/Button";
import { Card } from "@/components/Layout";
import { Table } from "@/components/Table";
import { bytes } from "@/lib/format";
import { download } from "./ArtifactsTab";

const pageSize = 1000;

/** The files that a finished attempt wrote to LOG_PATH. Most have none, and then there is no card. */
export function StepFiles({ run, step, attempt }: { run: Run; step: Step; attempt: Attempt }) {
  const { data } = useQuery(RunService.method.listArtifacts, {
    run: run.id,
    step: step.id,
    attempt: attempt.number,
    logPath: true,
    pageSize,
  });
  if (!data?.artifacts.length) return null;
  return (
    <Card
      title="Files in LOG_PATH"
      lead={
        data.nextPageToken && (
          <>
            These are the first {pageSize.toLocaleString("en")}. <code>slipway artifact ls --log-path</code> lists all.
          </>
        )
      }
    >
      <Table
        rows={data.artifacts}
        rowKey={({ path }) => path}
        columns={[
          { title: "File", cell: ({ path }) => <code>{path}</code> },
          { title: "Size", cell: ({ size }) => <span className="numeric">{bytes(size)}</span> },
          {
            cell: (file) => (
              <Button icon={Download} label={`Download ${file.path}`} onClick={() => report(download(run, file, true))}>
                Download
              </Button>
            ),
          },
        ]}
      />
    </Card>
  );
}
