import type { Run } from "@proto/types_pb";
import type { WorkflowSummary } from "@proto/views_pb";
import { paths, type WorkflowKey } from "@/lib/paths";

export function workflowOf({ tenant, change, directory, workflow, workflowKey }: Run): WorkflowKey {
  return { tenant, repository: change?.repository ?? "", directory, name: workflow, key: workflowKey };
}

/** A workflow of a list. `place` is its repository, with what distinguishes it from others of the same names. */
export interface ListedWorkflow extends WorkflowKey {
  place: string;
  summary: WorkflowSummary;
}

export function listedWorkflows(summaries: WorkflowSummary[]): ListedWorkflow[] {
  const all = summaries.flatMap((summary) => {
    const run = summary.history?.latest;
    if (!run) return [];
    const workflow = { ...workflowOf(run), key: summary.workflowKey };
    const names = paths.workflow({ ...workflow, key: "" });
    return { workflow, summary, names, file: run.workflowFile, url: (summary.defaultBranch ?? run).repo };
  });
  const byNames = new Map<string, typeof all>();
  for (const each of all) byNames.set(each.names, [...(byNames.get(each.names) ?? []), each]);
  return all.map(({ workflow, summary, names, file, url }) => {
    const namesakes = byNames.get(names) ?? [];
    const repository = (namesakes.some((other) => other.url !== url) && url) || workflow.repository;
    const place = [repository, namesakes.some((other) => other.file !== file) && file].filter(Boolean).join(" · ");
    return { ...workflow, place, summary };
  });
}

/** Returns a workflow's name, after its directory in a monorepo. */
export function workflowLabel({ directory, name }: WorkflowKey): string {
  return directory ? `${directory}/${name}` : name;
}
