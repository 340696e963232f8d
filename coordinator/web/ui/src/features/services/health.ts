import type { Service, ServiceVerdict } from "@proto/hosting_pb";
import { words } from "@/lib/format";

/** Returns the server's verdict on a service. A peer that is no visible service has only its state. */
export function verdictOf({ state, verdict }: { state: string; verdict?: ServiceVerdict }): string {
  return verdict?.state ?? state;
}

/** Summarizes the instances of a service. One that a workflow deploys has none. */
export function instancesText({ state, healthy, replicas }: Pick<Service, "state" | "healthy" | "replicas">): string {
  if (state === "healthy" && replicas === 0) return "Deployed";
  return ["healthy", "degraded", "down"].includes(state) ? `${healthy} of ${replicas} healthy` : words(state);
}

/** Says in a few words whether a service works. */
export function healthText(service: Pick<Service, "state" | "healthy" | "replicas" | "verdict">): string {
  return verdictOf(service) === "failing" ? "Failing" : instancesText(service);
}
