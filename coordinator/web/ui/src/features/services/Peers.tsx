import { ArrowRight, Box, Database, Globe } from "lucide-react";
import { Link } from "wouter";
import type { EnvironmentOverview, ServicePeer } from "@proto/overview_pb";
import { words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { toneOf } from "@/lib/states";
import { verdictOf } from "./health";

/** Draws the services that call a service on its left, and what it calls on its right. */
export function PeerMap({ service, state, overview }: { service: string; state: string; overview: EnvironmentOverview }) {
  const { environment, calls, callers } = overview;
  if (calls.length + callers.length === 0) {
    return (
      <p className="muted">
        It calls no service in {environment}, and none that you can see calls it. A service lists what it calls under <code>peers</code>.
      </p>
    );
  }
  return (
    <div className="peer-map">
      <Side label="Called by" peers={callers} environment={environment} none="No service that you can see" />
      <ArrowRight size={18} />
      <div className={`peer own tone-${toneOf(state)}`}>
        <strong className="truncate">{service}</strong>
        <small>{words(state)}</small>
      </div>
      <ArrowRight size={18} />
      <Side label="Calls" peers={calls} environment={environment} none="Nothing" />
    </div>
  );
}

function Side({ label, peers, environment, none }: { label: string; peers: ServicePeer[]; environment: string; none: string }) {
  return (
    <div className="peer-side">
      <h3 className="muted">{label}</h3>
      {peers.length === 0 ? (
        <small>{none}</small>
      ) : (
        <ul aria-label={label}>
          {peers.map((peer) => (
            <Peer key={`${peer.name}@${peer.environment}`} peer={peer} here={environment} />
          ))}
        </ul>
      )}
    </div>
  );
}

export const stateTexts: Record<string, string> = {
  allowed: "Allowed to call; in another tenant",
  unavailable: "Not deployed, or does not allow the call",
  refused: "The call is not allowed",
  connected: "A service of another tenant",
};

function Peer({ peer, here }: { peer: ServicePeer; here: string }) {
  const { name, kind, service, environment, host, policy } = peer;
  const state = verdictOf(peer);
  const Icon = kind === "external" ? Globe : kind === "database" ? Database : Box;
  return (
    <li className={`peer tone-${state === "unavailable" ? "warning" : toneOf(state)}`}>
      <span className="inline">
        <Icon size={14} />
        <strong className="truncate">{service ? <Link href={paths.service(service)}>{name}</Link> : name}</strong>
        {environment && environment !== here && <span className="muted">in {environment}</span>}
      </span>
      <small>{host || (stateTexts[state] ?? words(state))}</small>
      {policy && (
        <small>
          {words(state)} by {policy}
        </small>
      )}
    </li>
  );
}
