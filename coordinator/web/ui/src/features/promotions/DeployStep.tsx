import { Rocket } from "lucide-react";
import { PromotionService } from "@proto/promotions_pb";
import type { Step } from "@proto/types_pb";
import { isNotFound } from "@/api/client";
import { useWatch } from "@/api/watch";
import { Empty, Loaded } from "@/components/States";
import { sentence } from "@/lib/format";
import { isFinished } from "@/lib/states";
import { PromotionCard } from "./PromotionCard";

/** Shows the promotion of a deploy step in place of a log. */
export default function DeployStep({ step }: { step: Step }) {
  return step.promotion ? <Requested step={step} /> : <NoPromotion step={step} />;
}

function Requested({ step }: { step: Step }) {
  const query = useWatch(PromotionService.method.getPromotion, { id: step.promotion });
  if (isNotFound(query.error)) return <NoPromotion step={step} />;
  return (
    <div className="run-scroll stack">
      <Loaded query={query}>{({ promotion }) => promotion && <PromotionCard promotion={promotion} />}</Loaded>
    </div>
  );
}

function NoPromotion({ step: { deploy, state, message } }: { step: Step }) {
  let text = sentence(message) || "It requests a promotion when it starts, and waits for the environment’s gates.";
  if (state === "passed") text = "Its promotion is no longer retained. The step’s outputs name the release and the deployment.";
  else if (isFinished(state)) text = "It has no promotion on record.";
  return (
    <Empty icon={Rocket} title={`This step deploys to ${deploy}`}>
      <p>{text}</p>
    </Empty>
  );
}
