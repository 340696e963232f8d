import { timestampFromDate } from "@bufbuild/protobuf/wkt";
import { useQuery } from "@connectrpc/connect-query";
import { keepPreviousData } from "@tanstack/react-query";
import { Archive, Rocket, SearchX } from "lucide-react";
import type { ReactNode } from "react";
import { Link } from "wouter";
import { RunService } from "@proto/api_pb";
import { SearchService } from "@proto/search_pb";
import { DashboardService } from "@proto/views_pb";
import { live } from "@/api/client";
import { useAccess, useSession } from "@/app/session";
import { Button, Snippet } from "@/components/Button";
import { FilterBar } from "@/components/FilterBar";
import { TextFilter } from "@/components/Filters";
import { type Option, Options } from "@/components/Form";
import { Card } from "@/components/Layout";
import { Empty, Loaded } from "@/components/States";
import { Pager } from "@/components/Table";
import { RunsByCommit } from "@/features/run/RunsByCommit";
import { listedWorkflows, workflowLabel } from "@/features/workflow/identity";
import { WorkflowList } from "@/features/workflow/WorkflowList";
import { words } from "@/lib/format";
import { useFilters } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { runStates } from "@/lib/states";
import { Charts } from "./Charts";

const states: Option[] = [["", "Any state"], ...runStates.map((state): Option => [state, words(state)])];
const noFilters = {
  repository: "",
  workflow: "",
  key: "",
  branch: "",
  state: "",
  author: "",
  commit: "",
  agent: "",
  label: "",
  from: "",
  to: "",
  archive: "",
};

const foldedFilters = ["author", "commit", "agent", "label", "from", "to"];

function labelFilter(text: string): Record<string, string> {
  const [key, ...value] = text.split("=");
  return key ? { [key]: value.join("=") } : {};
}

/** Returns the local midnight that is `days` after the start of a date such as 2026-01-02. */
function midnight(date: string, days = 0) {
  const at = new Date(`${date}T00:00`);
  at.setDate(at.getDate() + days);
  const year = at.getUTCFullYear();
  return year >= 1970 && year <= 9999 ? timestampFromDate(at) : undefined;
}

export function RunsTab({ tenant }: { tenant: string }) {
  const [filter, setFilters] = useFilters();
  const scope = {
    tenant,
    repository: filter("repository") || undefined,
    workflow: filter("workflow"),
    workflowKey: filter("key"),
    branch: filter("branch"),
  };
  const days = Number(filter("days")) || 14;
  const stats = useQuery(
    DashboardService.method.getRunStats,
    { ...scope, days, utcOffsetMinutes: -new Date().getTimezoneOffset() },
    { refetchInterval: 15_000, placeholderData: keepPreviousData },
  );
  const charts = (
    <Loaded query={stats}>{(data) => <Charts stats={data} days={days} onDays={(next) => setFilters({ days: next })} />}</Loaded>
  );
  return <FilteredRuns tenant={tenant} suggestions={stats.data} charts={charts} />;
}

interface Props {
  /** Without a tenant, the list has the runs of all the user's tenants. */
  tenant?: string;
  suggestions?: { workflows: string[]; branches: string[] };
  charts?: ReactNode;
}

/** A list of runs with its filters, which are in the URL. */
export function FilteredRuns({ tenant, suggestions, charts }: Props) {
  const [filter, setFilters] = useFilters();
  const { tenants } = useSession();
  const repository = filter("repository");
  const scope = { tenant, repository, workflow: filter("workflow"), workflowKey: filter("key"), branch: filter("branch") };
  const names = useQuery(SearchService.method.listRepositoryNames, { tenant }, { refetchInterval: 15_000 }).data?.names ?? [];
  const repositories = [...new Set([...names, repository])].filter(Boolean).map((name): Option => [name, name]);
  const request = {
    ...scope,
    state: filter("state"),
    createdBy: filter("author"),
    forgeLogins: true,
    sha: filter("commit"),
    agent: filter("agent"),
    labels: labelFilter(filter("label")),
    since: midnight(filter("from")),
    until: midnight(filter("to"), 1),
    before: filter("before"),
    limit: 25,
  };
  const wantsArchive = filter("archive") !== "";
  const recent = useQuery(
    RunService.method.listRuns,
    { ...request, skipArchive: true },
    { ...live, enabled: !wantsArchive, placeholderData: keepPreviousData },
  );
  // A label or a day names particular runs, whatever their age. Reading the archive is slow, so it comes second.
  const onlyArchiveLeft = !recent.isPlaceholderData && recent.data?.archiveSkipped && recent.data.runs.length === 0 && !recent.data.next;
  const archive = wantsArchive || Boolean(onlyArchiveLeft && ["label", "from", "to"].some(filter));
  const all = useQuery(RunService.method.listRuns, request, { enabled: archive });
  const runs = archive ? all : recent;
  const filtered = [...Object.keys(noFilters), "before"].some(filter);
  if (!filtered && runs.data?.runs.length === 0 && !runs.data.archiveSkipped && !runs.isPlaceholderData)
    return <FirstRun tenant={tenant ?? tenants[0]?.tenant ?? ""} />;

  const text = (name: string, label: string, known?: string[]) => (
    <TextFilter
      label={label}
      value={filter(name)}
      suggestions={known}
      onChange={(value) => setFilters(name === "workflow" ? { workflow: value, key: "" } : { [name]: value })}
    />
  );
  const date = (name: string, label: string) => (
    <label>
      {label}
      <input type="date" value={filter(name)} onChange={(event) => setFilters({ [name]: event.target.value })} />
    </label>
  );
  return (
    <>
      {charts}
      {scope.workflow && <NamedWorkflows {...scope} />}
      <Card>
        <FilterBar
          label="Filter runs"
          active={Object.keys(noFilters).filter((name) => name !== "key" && filter(name)).length}
          moreActive={foldedFilters.some(filter)}
          more={
            <>
              {text("author", "Started by")}
              {text("commit", "Commit")}
              {text("agent", "Agent")}
              {text("label", "Label: key=value")}
              {date("from", "First day")}
              {date("to", "Last day")}
            </>
          }
          actions={
            filtered && (
              <Button variant="quiet" onClick={() => setFilters(noFilters)}>
                Clear
              </Button>
            )
          }
        >
          <select aria-label="Repository" value={repository} onChange={(event) => setFilters({ repository: event.target.value, key: "" })}>
            <Options options={[["", "Any repository"], ...repositories]} />
          </select>
          {text("workflow", "Workflow", suggestions?.workflows)}
          {text("branch", "Branch", suggestions?.branches)}
          <select aria-label="State" value={filter("state")} onChange={(event) => setFilters({ state: event.target.value })}>
            <Options options={states} />
          </select>
        </FilterBar>
        <Loaded query={runs}>
          {({ runs: rows, next, archiveSkipped }) => (
            <>
              {rows.length > 0 ? (
                <RunsByCommit runs={rows} showTenant={!tenant && tenants.length > 1} />
              ) : (
                <Empty icon={SearchX} title="No run matches">
                  <p>
                    {next
                      ? "Older runs were not searched yet. Choose “Older” to continue."
                      : "Names and labels must match exactly. Change or clear the filters."}
                  </p>
                </Empty>
              )}
              {archiveSkipped && !next && (
                <div className="pager">
                  <Button icon={Archive} onClick={() => setFilters({ archive: "1", before: filter("before") })}>
                    Include archived runs
                  </Button>
                </div>
              )}
              <Pager before={filter("before")} next={next} onPage={(before) => setFilters({ before })} />
            </>
          )}
        </Loaded>
      </Card>
    </>
  );
}

interface Scope {
  tenant: string | undefined;
  repository: string;
  workflow: string;
  workflowKey: string;
}

/** Shows the workflow that the filters name. If several repositories have one of that name, it links to the page of each. */
function NamedWorkflows({ tenant, repository, workflow, workflowKey }: Scope) {
  const all = useQuery(DashboardService.method.getHome, { workflows: true }, live).data?.workflows ?? [];
  const named = listedWorkflows(all).filter(
    (each) =>
      each.name === workflow &&
      (!tenant || each.tenant === tenant) &&
      (!repository || each.repository === repository) &&
      each.key.startsWith(workflowKey),
  );
  if (named.length === 0) return null;
  if (named.length === 1) {
    return (
      <Card>
        <WorkflowList workflows={named} />
      </Card>
    );
  }
  return (
    <details className="named-workflows">
      <summary>
        {named.length} workflows are named {workflow}
      </summary>
      <ul>
        {named.map((key) => (
          <li key={paths.workflow(key)}>
            <Link href={paths.workflow(key)}>
              {workflowLabel(key)} of {key.place || key.tenant}
            </Link>
          </li>
        ))}
      </ul>
    </details>
  );
}

function FirstRun({ tenant }: { tenant: string }) {
  const { operate, manage } = useAccess(tenant);
  return (
    <Card>
      <Empty icon={Rocket} title="No runs yet">
        {operate ? (
          <>
            <p>Link a repository to run its workflows on every push, or start a run from a work tree:</p>
            <Snippet text={`slipway try --tenant ${tenant}`} />
            {manage && (
              <Link className="button" href={paths.settings(tenant, "repositories")}>
                Link a repository
              </Link>
            )}
          </>
        ) : (
          <p>Runs appear here when a member starts one.</p>
        )}
      </Empty>
    </Card>
  );
}
