/** The colour family of a state. */
export type Tone = "success" | "danger" | "warning" | "active" | "neutral";

const tones: Record<string, Tone> = {
  passed: "success",
  succeeded: "success",
  failed: "danger",
  timed_out: "danger",
  expired: "danger",
  lost: "danger",
  rejected: "danger",
  unaccepted: "danger",
  soft_failed: "warning",
  blocked: "warning",
  assigned: "active",
  accepted: "active",
  preparing: "active",
  running: "active",
  reporting: "active",
  canceling: "active",
  // Services, instances and deployments
  healthy: "success",
  completed: "success",
  down: "danger",
  failing: "danger",
  unhealthy: "danger",
  restricted: "warning",
  degraded: "warning",
  restarting: "warning",
  deploying: "active",
  pulling: "active",
  migrating: "active",
  canary: "active",
  rolling: "active",
  workflow: "active",
  starting: "active",
  draining: "active",
  removing: "active",
  // Promotions, sandboxes and pull requests
  ready: "success",
  merged: "success",
  rolled_back: "danger",
  rollback_failed: "danger",
  refused: "danger",
  removed: "danger",
  waiting: "warning",
  verifying: "active",
  rolling_back: "active",
  testing: "active",
  merging: "active",
};

/** Returns the tone of a state. An unknown state is neutral. */
export function toneOf(state: string): Tone {
  return tones[state] ?? "neutral";
}

export const isFailed = (state: string) => toneOf(state) === "danger";
export const isActive = (state: string) => toneOf(state) === "active";
export const isWaiting = (state: string) => ["pending", "queued", "blocked"].includes(state);
export const isFinished = (state: string) => !isActive(state) && !isWaiting(state);

export const runStates = ["queued", "running", "blocked", "canceling", "passed", "failed", "canceled", "timed_out", "expired"];
