import { words } from "@/lib/format";

const titles: Record<string, string> = {
  "run.create": "Run started",
  "run.finish": "Run finished",
  "run.restore": "Run restored from the archive",
  "secret.revoke": "Older secret versions revoked",
  "step.tests": "Tests reported",
  "policy.allow": "Allowed by policy",
  "policy.wait": "Waiting for a gate",
  "policy.deny": "Denied by policy",
};

const participles: Record<string, string> = {
  approve: "approved",
  block: "blocked",
  cancel: "canceled",
  create: "created",
  delete: "deleted",
  expire: "expired",
  fail: "failed",
  finish: "finished",
  merge: "merged",
  refuse: "refused",
  reinstate: "reinstated",
  reject: "rejected",
  remove: "removed",
  request: "requested",
  resolve: "resolved",
  retire: "retired",
  retry: "retried",
  review: "reviewed",
  rollback: "rolled back",
  skip: "skipped",
  start: "started",
  succeed: "succeeded",
  supersede: "superseded",
  unblock: "unblocked",
  update: "updated",
  verify: "verified",
};

/** Turns an audit action such as pull_request.merge into "Pull request merged". */
export function actionTitle(action: string): string {
  const [noun = "", verb = ""] = action.split(".");
  return titles[action] ?? words(`${noun} ${participles[verb] ?? verb}`.trim());
}
