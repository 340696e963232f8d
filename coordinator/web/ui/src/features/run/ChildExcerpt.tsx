import { createClient } from "@connectrpc/connect";
import { useLocation } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Run, Step } from "@proto/types_pb";
import { transport } from "@/api/client";
import { Excerpt } from "@/features/log/Excerpt";
import { paths } from "@/lib/paths";
import { useReports } from "./reports";

const client = createClient(RunService, transport);

/** Quotes the error of a failed trigger step's child run. Each line leads to the child's log. */
export function ChildExcerpt({ run, step }: { run: Run; step: Step }) {
  const [, navigate] = useLocation();
  const { data } = useReports(run, ["excerpts"], (signal) => client.getRun({ run: run.id, excerpts: true }, { signal }));
  const excerpt = data?.run?.steps.find(({ id }) => id === step.id)?.excerpt;
  if (!excerpt?.run) return null;
  const log = paths.step(excerpt.run, excerpt.step, { attempt: excerpt.attempt });
  return <Excerpt excerpt={excerpt} onGoTo={(line) => navigate(`${log}#L${line + 1}`)} />;
}
