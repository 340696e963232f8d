import type { ReactNode } from "react";
import type { Deployment, Service } from "@proto/hosting_pb";
import type { Autoscaling } from "@proto/metrics_pb";
import { Badge } from "@/components/Status";
import { Ago } from "@/components/Time";
import { sentence } from "@/lib/format";

const tones = { passed: "success", failed: "danger", unknown: "warning" } as const;

/** Shows the verdict on a deployment's canary. The figures are left out if the deployment's reason has them. */
export function Canary({ deployment: { canary, reason } }: { deployment: Deployment }) {
  if (!canary) return null;
  const tone = Object.entries(tones).find(([result]) => result === canary.result)?.[1];
  return (
    <span className="chips">
      <Badge tone={tone}>Canary {canary.result}</Badge>
      {!reason.includes(canary.reason) && <small>{sentence(canary.reason)}</small>}
    </span>
  );
}

/** Returns the facts about a service's canary and autoscaling. */
export function automationFacts({ current, autoscaling }: Service): [string, ReactNode][] {
  return [
    ["Error limit", current?.canary && <Canary deployment={current} />],
    ...autoscaling.map((each): [string, ReactNode] => [`Autoscaling${each.process && ` of ${each.process}`}`, <Rule autoscaling={each} />]),
  ];
}

function Rule({ autoscaling: { min, max, cpuPercent, requests, suspended, lastChange, changedAt } }: { autoscaling: Autoscaling }) {
  const targets = [cpuPercent > 0 && `${cpuPercent}% CPU`, requests > 0 && `${requests} requests per second`].filter(Boolean);
  return (
    <div className="lines">
      <span>
        {min} to {max} replicas, for {targets.join(" and ")} per instance
      </span>
      {suspended && <small>Suspended by a manual scale. Scale without a number to resume it.</small>}
      {!suspended && lastChange && (
        <small>
          Changed <Ago at={changedAt} /> {lastChange}
        </small>
      )}
    </div>
  );
}
