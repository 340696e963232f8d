import { Play, SearchX } from "lucide-react";
import type { GetHomeResponse } from "@proto/views_pb";
import { Button, Snippet } from "@/components/Button";
import { Card } from "@/components/Layout";
import { Empty } from "@/components/States";
import { type ListedWorkflow, listedWorkflows, workflowLabel } from "@/features/workflow/identity";
import { WorkflowList } from "@/features/workflow/WorkflowList";
import { count } from "@/lib/format";
import { useFilters, useNarrow } from "@/lib/hooks";

const names = (workflow: ListedWorkflow) => `${workflow.tenant} ${workflow.place} ${workflowLabel(workflow)}`;

/** Keeps each row in its place while runs start and finish. Only a broken default branch moves it up. */
function byUrgencyAndName(a: ListedWorkflow, b: ListedWorkflow): number {
  return Number(!a.summary.broken) - Number(!b.summary.broken) || names(a).localeCompare(names(b), "en", { numeric: true });
}

export function Workflows({ home: { workflows, omittedWorkflows } }: { home: GetHomeResponse }) {
  const [param, setParams] = useFilters();
  const filter = param("filter");
  const expanded = param("all") !== "";
  // On a phone, the other cards follow this one.
  const limit = useNarrow() ? 6 : 50;
  if (workflows.length === 0) {
    return (
      <Card title="Workflows">
        <Empty icon={Play} title="Your tenants have no recent runs">
          <p>Push to a linked repository, start a run under Runs, or run this in a work tree:</p>
          <Snippet text="slipway try" />
        </Empty>
      </Card>
    );
  }
  const wanted = filter.toLowerCase().split(" ");
  const matching = listedWorkflows(workflows)
    .filter((each) => wanted.every((word) => names(each).toLowerCase().includes(word)))
    .sort(byUrgencyAndName);
  const tenants = new Set(workflows.map(({ history }) => history?.latest?.tenant));
  const broken = workflows.filter((each) => each.broken).length;
  const lead = [
    broken > 0 && `${broken} of ${workflows.length} ${broken === 1 ? "fails" : "fail"} on the default branch.`,
    omittedWorkflows > 0 && `${count(omittedWorkflows, "workflow")} with older runs omitted.`,
  ];
  const search = (workflows.length > 6 || filter !== "") && (
    <input
      type="search"
      aria-label="Filter workflows"
      placeholder="Filter"
      value={filter}
      onChange={(event) => setParams({ filter: event.target.value })}
    />
  );
  return (
    <Card title="Workflows" lead={lead.filter(Boolean).join(" ")} actions={search}>
      {matching.length > 0 ? (
        <WorkflowList workflows={expanded ? matching : matching.slice(0, limit)} showTenant={tenants.size > 1} />
      ) : (
        <Empty icon={SearchX} title="No workflow matches" />
      )}
      {!expanded && matching.length > limit && (
        <div className="pager">
          <Button onClick={() => setParams({ all: "1" })}>Show all {matching.length} workflows</Button>
        </div>
      )}
    </Card>
  );
}
