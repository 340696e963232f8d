import { Box, Database, Globe } from "lucide-react";
import type { CSSProperties } from "react";
import { Link } from "wouter";
import { StatusIcon } from "@/components/Status";
import { healthText } from "@/features/services/health";
import { stateTexts } from "@/features/services/Peers";
import { words } from "@/lib/format";
import { toneOf } from "@/lib/states";
import type { MapNode } from "./model";

interface Props {
  node: MapNode;
  href: (service: string) => string;
  /** Called with the node's ID while the pointer or the keyboard is on it. */
  onPoint: (id: string | undefined) => void;
  className?: string;
  style?: CSSProperties;
}

export function Tile({ node, href, onPoint, className = "", style }: Props) {
  const { id, name, kind, state, environment, service } = node;
  const tone = state === "unavailable" ? "warning" : toneOf(state);
  const shared = {
    className: `map-tile tone-${tone} ${className}`,
    style,
    onMouseEnter: () => onPoint(id),
    onMouseLeave: () => onPoint(undefined),
  };
  if (service) {
    const title = [`${name} (${service.tenant})`, service.verdict?.message].filter(Boolean).join(": ");
    return (
      <Link href={href(name)} title={title} onFocus={() => onPoint(id)} onBlur={() => onPoint(undefined)} {...shared}>
        <StatusIcon state={state} />
        <strong className="truncate">{name}</strong>
        <small className="truncate">{[service.release, healthText(service)].filter(Boolean).join(" · ")}</small>
        <small className="map-tenant truncate">{service.tenant}</small>
      </Link>
    );
  }
  const Icon = kind === "external" ? Globe : kind === "database" ? Database : Box;
  const external = state ? `${words(state)} by a policy` : "External";
  const detail = kind === "external" ? external : (stateTexts[state] ?? words(state));
  return (
    <div title={`${name}: ${detail}`} {...shared}>
      <Icon size={16} />
      <strong className="truncate">{environment ? `${name} in ${environment}` : name}</strong>
      <small>{detail}</small>
    </div>
  );
}
