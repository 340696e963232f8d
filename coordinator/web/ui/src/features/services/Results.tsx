import { Link } from "wouter";
import type { Release } from "@proto/hosting_pb";
import type { PipelineStage } from "@proto/promotions_pb";
import { Badge, StatusIcon } from "@/components/Status";
import type { Column } from "@/components/Table";
import { promotionState } from "@/features/promotions/Actions";
import { sentence, words } from "@/lib/format";
import { paths } from "@/lib/paths";

/** Returns a column for each environment, which says how a release has fared there. */
export function resultColumns(stages: PipelineStage[]): Column<Release>[] {
  return stages.map((stage) => ({ title: stage.environment, cell: (release) => <Result release={release} stage={stage} /> }));
}

function Result({ release, stage }: { release: Release; stage: PipelineStage }) {
  const result = release.results.find(({ environment }) => environment === stage.environment);
  const pending = stage.open.find((each) => each.release === release.name && !each.startedAt);
  const state = result?.state ?? pending?.state;
  if (!state) return <span className="muted">Not deployed</span>;
  const promotion = result ? result.promotion : pending?.id;
  const text = !result && pending ? promotionState(pending) : words(state === "passed" ? "verified" : state);
  return (
    <span className="inline result" title={sentence(result?.reason ?? "")}>
      <span aria-hidden className="inline">
        <StatusIcon state={state === "deployed" ? "completed" : state} size={15} />
      </span>
      {promotion ? <Link href={paths.promotion(promotion)}>{text}</Link> : text}
      {stage.current?.name === release.name && <Badge tone="active">Serving</Badge>}
    </span>
  );
}
