import { words } from "@/lib/format";

const titles: Record<string, string> = {
  "run.create": "Run started",
  "run.finish": "Run finished",
  "run.restore": "Run restored from the archive",
  "step.tests": "Tests reported",
  "policy.allow": "Allowed by policy",
  "policy.deny": "Denied by policy",
};

const participles: Record<string, string> = {
  approve: "approved",
  cancel: "canceled",
  create: "created",
  finish: "finished",
  merge: "merged",
  reject: "rejected",
  remove: "removed",
  request: "requested",
  retry: "retried",
  review: "reviewed",
  rollback: "rolled back",
  skip: "skipped",
  start: "started",
};

/** Turns an audit action such as pull_request.merge into "Pull request merged". */
export function actionTitle(action: string): string {
  const [noun = "", verb = ""] = action.split(".");
  return titles[action] ?? words(`${noun} ${participles[verb] ?? verb}`.trim());
}
