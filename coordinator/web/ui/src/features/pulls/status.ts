import type { PullRequest } from "@proto/merge_pb";
import { sentence } from "@/lib/format";

/** Says in one line where a pull request is on its way to a merge. */
export function statusText({ state, position, message, verdict, base, testedBehind, testFailure }: PullRequest): string {
  const unmet = state === "waiting" ? [...new Set(verdict?.conditions.filter(({ met }) => !met).map(({ why }) => why))] : [];
  if (message) return sentence([message, ...unmet].join("; "));
  const ahead = testedBehind.map((number) => `#${number}`).join(", ");
  if (testFailure) return `Failed behind ${ahead}, and waits for their results: ${testFailure}`;
  if (state === "testing" && ahead) return `Testing against ${base} behind ${ahead}`;
  if (state === "testing") return `Testing against ${base}`;
  if (state === "merged") return `Merged into ${base}`;
  if (position > 0) return `In the queue of ${base}`;
  if (state !== "waiting") return "";
  return unmet.length > 0 ? sentence(unmet.join("; ")) : "Ready to merge";
}
