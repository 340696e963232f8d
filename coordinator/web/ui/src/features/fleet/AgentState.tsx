import type { Agent } from "@proto/types_pb";
import { Badge } from "@/components/Status";
import { Ago } from "@/components/Time";
import { actorName, sentence, words } from "@/lib/format";
import type { Tone } from "@/lib/states";

const tones: Record<string, Tone> = { ready: "success", draining: "warning", refusing: "warning", unhealthy: "danger", silent: "danger" };

export const isOffline = ({ state }: Agent) => ["silent", "stopped", "gone"].includes(state);

/** An agent reports some of its limits as tags whose value is a sentence. */
const isNote = ([, value]: [string, string]) => value.includes(" ");

export const notes = ({ tags }: Agent): [title: string, text: string][] =>
  Object.entries(tags)
    .filter(isNote)
    .map(([key, value]) => [words(key), sentence(value)]);

/** An agent's pool, queues and tags, each as KEY=VALUE. */
export const labels = ({ pool, queues, tags }: Agent) => [
  `pool=${pool}`,
  ...queues.map((queue) => `queue=${queue}`),
  ...Object.entries(tags)
    .filter((tag) => !isNote(tag))
    .map(([key, value]) => `${key}=${value}`)
    .sort(),
];

export function AgentBadge({ agent: { state } }: { agent: Agent }) {
  return <Badge tone={tones[state]}>{words(state)}</Badge>;
}

/** An agent's state, with everything that keeps steps from it and its warnings. */
export function AgentState({ agent }: { agent: Agent }) {
  const { drain, refuses, seenAt, temporary, health, warnings } = agent;
  return (
    <div className="lines">
      <span>
        <AgentBadge agent={agent} />
      </span>
      {health && <small>{sentence(health.cause)}</small>}
      {drain && (
        <small>
          By {actorName(drain.by)}
          {drain.reason && `: ${drain.reason}`}
        </small>
      )}
      {temporary && <small>Temporary host: it gets no new volume</small>}
      {refuses && health?.source !== "agent" && <small>{sentence(refuses)}</small>}
      {warnings.map((warning) => (
        <small key={warning}>Warning: {warning}</small>
      ))}
      {isOffline(agent) && (
        <small>
          Last seen <Ago at={seenAt} />
        </small>
      )}
    </div>
  );
}
