import { Code, ConnectError } from "@connectrpc/connect";
import { type ComponentType, useEffect } from "react";
import { Redirect, useParams } from "wouter";
import type { Run } from "@proto/types_pb";
import { isTransient } from "@/api/client";
import { Tabs } from "@/components/Layout";
import { Failure, Loading, NotFound, Stale } from "@/components/States";
import { words } from "@/lib/format";
import { useTitle } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { type Tone, toneOf } from "@/lib/states";
import { AnnotationsTab } from "./AnnotationsTab";
import { AnnotationSummary } from "./AnnotationSummary";
import { ArtifactsTab, runArtifacts } from "./ArtifactsTab";
import { CompareTab } from "./CompareTab";
import { DebugNotice } from "./Debug";
import { GraphTab } from "./GraphTab";
import { ManualInputs } from "./ManualInputs";
import { useAnnotations } from "./reports";
import { RunHeader } from "./RunHeader";
import { RunWarnings } from "./RunWarnings";
import { MissingTests } from "./ShardPlans";
import { StepsTab } from "./StepsTab";
import type { RunTabProps } from "./tab";
import { TestsTab, useTestProblems } from "./TestsTab";
import { TimelineTab } from "./TimelineTab";
import { useRun } from "./useRun";
import { WorkflowTab } from "./WorkflowTab";
import "./run.css";

/** The tabs of a run, at /runs/RUN/ID. The first is the default. An empty one keeps its URL, but is not listed. */
const tabs: { id: string; title: string; view: ComponentType<RunTabProps>; count?: (run: Run) => number }[] = [
  { id: "steps", title: "Steps", view: StepsTab, count: (run) => run.steps.length },
  { id: "graph", title: "Graph", view: GraphTab },
  { id: "timeline", title: "Timeline", view: TimelineTab },
  { id: "tests", title: "Tests", view: TestsTab },
  { id: "annotations", title: "Annotations", view: AnnotationsTab },
  { id: "artifacts", title: "Artifacts", view: ArtifactsTab, count: (run) => runArtifacts(run).length },
  { id: "workflow", title: "Workflow", view: WorkflowTab },
  { id: "compare", title: "Compare", view: CompareTab },
];

export function RunPage() {
  const params = useParams<{ run: string; tab?: string; item?: string }>();
  const { run, error, retry } = useRun(params.run);
  useTitle(run ? `${words(run.state)}: ${run.workflow}${run.branch && ` on ${run.branch}`}` : "Run");
  useStateIcon(run && toneOf(run.state));

  if (error && ConnectError.from(error).code === Code.NotFound) return <NotFound what="Run" />;
  if (error && (!run || !isTransient(error))) return <Failure error={error} retry={retry} />;
  if (!run) return <Loading />;
  // The page's links use the full ID. Following one from another name of the run would reset the page and close its dialog.
  if (params.run !== run.id) {
    const rest = location.pathname.split("/").slice(3);
    return <Redirect replace to={[paths.run(run.id), ...rest].join("/") + location.search + location.hash} />;
  }
  const current = params.tab ? tabs.find((tab) => tab.id === params.tab) : tabs[0];
  return (
    <div className="run">
      <div className={`run-top tone-${toneOf(run.state)}`}>
        <RunHeader run={run} />
        <RunWarnings warnings={run.warnings} />
        {run.debug ? <DebugNotice run={run} /> : <ManualInputs inputs={run.manualInputs} />}
        {current === tabs[0] && <AnnotationSummary run={run} />}
        {error ? <Stale /> : null}
        <RunTabs run={run} current={current?.id} />
      </div>
      {current ? <current.view run={run} item={params.item} /> : <NotFound what="Page" />}
    </div>
  );
}

function RunTabs({ run, current }: { run: Run; current: string | undefined }) {
  const tests = useTestProblems(run);
  const { annotations = [], omitted = 0, problems = [] } = useAnnotations(run).data ?? {};
  const empty: Record<string, boolean> = {
    tests: !run.steps.some((step) => step.reportsTests && step.attempts.some(({ fence, reused }) => fence || reused)) && !tests?.plans,
    annotations: annotations.length + problems.length === 0,
    artifacts: runArtifacts(run).length === 0,
  };
  const shown = tabs.filter(({ id }) => id === current || !empty[id]);
  return (
    <>
      <MissingTests run={run} missing={tests?.missing} />
      <Tabs
        label="Run"
        tabs={shown.map((tab, i) => ({
          title: tab.title,
          href: paths.run(run.id, i > 0 ? tab.id : undefined),
          current: tab.id === current,
          count: tab.id === "annotations" ? annotations.length + omitted : tab.count?.(run),
          failures: tab.id === "tests" ? tests?.failed : undefined,
        }))}
      />
    </>
  );
}

const stateIcons: Partial<Record<Tone, [colour: string, path: string]>> = {
  success: ["#1f9450", "m9 16.5 5 5 9-10"],
  danger: ["#d63340", "m11 11 10 10m0-10L11 21"],
  active: ["#2457d6", "M16 8a8 8 0 1 1-8 8"],
  warning: ["#c98a0c", "M12.5 10v12m7-12v12"],
};

/** Shows the state of the run in the browser tab's icon. */
function useStateIcon(tone: Tone | undefined) {
  useEffect(() => {
    const link = document.querySelector<HTMLLinkElement>("link[rel=icon]");
    const icon = tone && stateIcons[tone];
    if (!link || !icon) return;
    const before = link.href;
    const svg = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 32 32"><circle cx="16" cy="16" r="16" fill="${icon[0]}"/><path d="${icon[1]}" fill="none" stroke="#fff" stroke-width="3.5" stroke-linecap="round"/></svg>`;
    link.href = `data:image/svg+xml,${encodeURIComponent(svg)}`;
    return () => {
      link.href = before;
    };
  }, [tone]);
}
