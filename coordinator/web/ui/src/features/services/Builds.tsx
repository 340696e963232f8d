import { Link } from "wouter";
import type { ServiceBuild } from "@proto/overview_pb";
import { Change, runName } from "@/components/Change";
import { Card } from "@/components/Layout";
import { RunLink } from "@/components/Links";
import { StatusIcon, WithCode } from "@/components/Status";
import { Table } from "@/components/Table";
import { Ago } from "@/components/Time";
import { RunCause, RunDuration } from "@/features/run/RunCause";
import { paths } from "@/lib/paths";

/** Lists the latest runs of a service's release workflow, each with its release. */
export function Builds({ service, builds }: { service: string; builds: ServiceBuild[] }) {
  const rows = builds.flatMap(({ run, release, error }) => (run ? [{ run, release, error }] : []));
  if (rows.length === 0) return null;
  return (
    <Card title="Builds">
      <Table
        rows={rows}
        rowKey={({ run }) => run.id}
        columns={[
          {
            title: "Run",
            cell: ({ run }) => (
              <span className="inline result">
                <StatusIcon state={run.state} />
                <RunLink run={run.id}>{runName(run)}</RunLink>
              </span>
            ),
          },
          {
            title: "Change",
            cell: ({ run }) => (
              <>
                <Change change={run.change} details />
                <RunCause run={run} />
              </>
            ),
          },
          {
            title: "Release",
            cell: ({ release, error }) =>
              release ? (
                <Link href={paths.service(service, "releases")}>{release}</Link>
              ) : (
                <span className="muted">{error ? <WithCode text={`None: ${error}`} /> : "None"}</span>
              ),
          },
          { title: "Started", cell: ({ run }) => <Ago at={run.createdAt} /> },
          { title: "Duration", cell: ({ run }) => <RunDuration run={run} /> },
        ]}
      />
    </Card>
  );
}
