import { useQuery } from "@connectrpc/connect-query";
import { SearchX } from "lucide-react";
import { Link, useParams } from "wouter";
import { DashboardService, type WorkflowDetails } from "@proto/views_pb";
import { useAccess } from "@/app/session";
import { changeTitle } from "@/components/Change";
import { Options } from "@/components/Form";
import { Card, Page } from "@/components/Layout";
import { Empty, Loaded, NotFound } from "@/components/States";
import { StatusIcon } from "@/components/Status";
import { RunList } from "@/features/run/RunList";
import { periods, Trends } from "@/features/tenant/Charts";
import { count } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths, withQuery, type WorkflowKey } from "@/lib/paths";
import { History, HistoryTitles } from "./History";
import { workflowLabel } from "./identity";
import { StartWorkflow } from "./StartWorkflow";
import { FlakiestSteps, SlowestSteps } from "./Steps";
import { LatestRun, shownState } from "./WorkflowList";

export default function WorkflowPage() {
  const { tenant } = useParams<{ tenant: string }>();
  const [filter] = useFilters();
  const workflow = { tenant, repository: filter("repository"), directory: filter("directory"), name: filter("name"), key: filter("key") };
  if (!useAccess(tenant).role || !workflow.name) return <NotFound what="Workflow" />;
  return <Workflow key={paths.workflow(workflow)} workflow={workflow} />;
}

function Workflow({ workflow }: { workflow: WorkflowKey }) {
  const { tenant, repository, directory, name, key } = workflow;
  const { operate } = useAccess(tenant);
  const [filter, setFilters] = useFilters();
  const branch = filter("branch");
  const days = Number(filter("days")) || 30;
  // A workflow keeps its key when its name changes.
  const selection = key ? { workflowKey: key } : { repository, directory, workflow: name };
  const stats = useQuery(
    DashboardService.method.getRunStats,
    { tenant, ...selection, branch, days, details: true, utcOffsetMinutes: -new Date().getTimezoneOffset() },
    { refetchInterval: 10_000 },
  );
  const allRuns = withQuery(paths.tenant(tenant), { repository, workflow: name, key, branch });
  const runs = stats.data?.details?.runs;
  const file = key && runs?.find((run) => run.workflowFile)?.workflowFile;
  const lead = (
    <>
      {file ? <code>{file}</code> : "A workflow"} of {repository && `${repository} in `}
      <Link href={paths.tenant(tenant)}>{tenant}</Link>
    </>
  );
  const actions = (
    <>
      {branch && (
        <Link className="button" href={paths.workflow(workflow, { days: filter("days") })}>
          All branches
        </Link>
      )}
      <select aria-label="Period" value={days} onChange={(event) => setFilters({ days: event.target.value })}>
        <Options options={periods} />
      </select>
      {operate && runs && <StartWorkflow tenant={tenant} runs={runs} branch={branch} />}
    </>
  );
  return (
    <Page title={workflowLabel(workflow) + (branch && ` on ${branch}`)} lead={lead} actions={actions}>
      <Loaded query={stats}>
        {(data) =>
          data.details?.runs.length ? (
            <>
              <Trends stats={data} />
              <Branches details={data.details} href={(only) => paths.workflow(workflow, { branch: only, days: filter("days") })} />
              <div className="grid">
                <SlowestSteps steps={data.details.steps} />
                <FlakiestSteps steps={data.details.steps} workflow={workflow} days={branch ? undefined : days} />
              </div>
              <Card title="Latest runs" actions={<Link href={allRuns}>All runs</Link>}>
                <RunList runs={data.details.runs} />
              </Card>
            </>
          ) : (
            <Card>
              <Empty icon={SearchX} title={`No runs in the last ${count(days, "day")}`}>
                <p>
                  This page omits archived runs. <Link href={allRuns}>Search all runs</Link>
                </p>
              </Empty>
            </Card>
          )
        }
      </Loaded>
    </Page>
  );
}

function Branches({ details: { branches, omittedBranches }, href }: { details: WorkflowDetails; href: (branch: string) => string }) {
  return (
    <Card
      title="Branches"
      lead={omittedBranches > 0 && `The ${branches.length} most recent of ${(branches.length + omittedBranches).toLocaleString("en")}.`}
    >
      <div className="histories">
        <HistoryTitles first="Branch" />
        <ul>
          {branches.map((history) => {
            const { failure, failures, removed } = history.state ?? {};
            const run = failure ?? history.state?.run ?? history.latest;
            const branch = history.runs[0]?.branch;
            return (
              run && (
                <li key={branch} className="history-row">
                  <div className="history-name">
                    <StatusIcon state={shownState(run, failures, removed)} size={18} />
                    <strong>{branch ? <Link href={href(branch)}>{branch}</Link> : "Tags, commits and local runs"}</strong>
                    <LatestRun
                      run={run}
                      failures={failures}
                      removed={removed}
                      subject={run.change?.unverified ? "" : changeTitle(run.change)}
                    />
                  </div>
                  <History history={history} />
                </li>
              )
            );
          })}
        </ul>
      </div>
    </Card>
  );
}
