import type { Run } from "@proto/types_pb";
import type { WorkflowKey } from "@/lib/paths";

export function workflowOf({ tenant, change, directory, workflow }: Run): WorkflowKey {
  return { tenant, repository: change?.repository ?? "", directory, name: workflow };
}

/** Returns a workflow's name, after its directory in a monorepo. */
export function workflowLabel({ directory, name }: WorkflowKey): string {
  return directory ? `${directory}/${name}` : name;
}
