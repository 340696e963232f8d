import { ChevronsUpDown, SearchX } from "lucide-react";
import { useState } from "react";
import { Link, useLocation } from "wouter";
import type { Run, Step } from "@proto/types_pb";
import { Options } from "@/components/Form";
import { Empty } from "@/components/States";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { count, words } from "@/lib/format";
import { useNarrow, useShortcut } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed, toneOf } from "@/lib/states";
import { GroupRow } from "./GroupRow";
import { combinationName, jobsOf } from "./groups";
import type { RunTabProps } from "./tab";
import { StepPanel } from "./StepPanel";
import { type GroupView, listOrder, stepRow, type StepRow, stepRows } from "./stepRows";
import { stepInterval, stepName, stepOfInterest } from "./useRun";
import { VirtualList } from "./VirtualList";

export function StepsTab({ run, item }: RunTabProps) {
  const [, navigate] = useLocation();
  const narrow = useNarrow();
  const step = item === undefined ? stepOfInterest(run) : run.steps.find(({ id }) => id === item);
  const ordered = listOrder(run.steps);
  const index = step ? ordered.indexOf(step) : -1;
  const open = (next: Step | undefined) => {
    if (next) navigate(paths.step(run.id, next.id), { replace: true });
  };
  const failed = (candidate: Step) => isFailed(candidate.state);
  useShortcut("j", () => open(ordered[index + 1]));
  useShortcut("k", () => open(ordered[index - 1]));
  useShortcut("f", () => open(ordered.slice(index + 1).find(failed) ?? ordered.find(failed)));

  // Without a step in the URL, the page moves along with the run until the user touches a step.
  const pin = () => {
    if (item === undefined) open(step);
  };
  return (
    <div className="steps">
      {narrow ? (
        <>
          <FailedSteps run={run} steps={ordered.filter(failed)} selected={step} />
          <select className="step-select" aria-label="Step" value="" onChange={(event) => open(ordered[event.target.selectedIndex - 1])}>
            <option value="" disabled>
              {count(ordered.length, "step")} in this run
            </option>
            <Options options={ordered.map((each) => [each.id, `${stepName(each)} (${words(each.state).toLowerCase()})`])} />
          </select>
        </>
      ) : (
        <StepList run={run} selected={step} />
      )}
      <div className="step-panel" onPointerDown={pin} onFocus={pin}>
        {step ? (
          <StepPanel key={step.id} run={run} step={step} />
        ) : (
          <Empty icon={SearchX} title="Step not found">
            <p>This run has no step {item}. Choose one from the list.</p>
          </Empty>
        )}
      </div>
    </div>
  );
}

function StepList({ run, selected }: { run: Run; selected: Step | undefined }) {
  const [filter, setFilter] = useState("");
  const wanted = filter.trim().toLowerCase();
  const steps = wanted
    ? run.steps.filter((step) => `${step.id} ${step.name} ${words(step.state)}`.toLowerCase().includes(wanted))
    : run.steps;
  const [views, setViews] = useState<ReadonlyMap<string, GroupView>>(new Map());
  const show = (group: string, view: GroupView) => setViews(new Map(views).set(group, view));
  const rows = wanted ? listOrder(steps).map((step) => stepRow(step)) : stepRows(steps, selected, views);
  const render = (row: StepRow) => {
    switch (row.kind) {
      case "heading":
        return <small className="step-heading">{row.text}</small>;
      case "group":
        return <GroupRow group={row.group} open={row.open} onToggle={() => show(row.group.id, row.next)} />;
      case "fold":
        return (
          <button type="button" className="step-group step-fold" onClick={() => show(row.group.id, "all")}>
            <ChevronsUpDown size={16} aria-hidden />
            Show {row.steps.length.toLocaleString("en")} {[...new Set(row.steps.map(({ state }) => state))].join(" or ")}
          </button>
        );
      case "step":
        return <StepLink run={run} step={row.step} grouped={row.grouped} current={row.step === selected} />;
    }
  };
  const counts = new Map<string, number>();
  for (const { state } of jobsOf(run.steps)) counts.set(state, (counts.get(state) ?? 0) + 1);
  return (
    <nav className="step-list" aria-label="Steps">
      <div className="step-summary">
        <div className="step-bar">
          {[...counts].map(([state, n]) => (
            <div key={state} className={`tone-${toneOf(state)}`} style={{ flexGrow: n }} />
          ))}
        </div>
        <small>{[...counts].map(([state, n]) => `${n.toLocaleString("en")} ${words(state).toLowerCase()}`).join(", ")}</small>
        {run.steps.length > 12 && (
          <input
            type="search"
            aria-label="Filter steps"
            placeholder="Filter by name or state"
            value={filter}
            onChange={(event) => setFilter(event.target.value)}
          />
        )}
        {steps.length === 0 && <small>No step matches.</small>}
      </div>
      <VirtualList items={rows} rowHeight={34} focus={rows.findIndex(({ id }) => id === selected?.id)}>
        {render}
      </VirtualList>
    </nav>
  );
}

function StepLink({ run, step, grouped, current }: { run: Run; step: Step; grouped?: boolean; current: boolean }) {
  return (
    <Link href={paths.step(run.id, step.id)} className={grouped ? "grouped" : undefined} aria-current={current ? "page" : undefined}>
      <StatusIcon state={step.state} />
      <span className="step-name">{run.actions && grouped ? combinationName(stepName(step)) : stepName(step)}</span>
      {step.attempts.length > 1 && (
        <span className="count" title={`${step.attempts.length} attempts`}>
          ×{step.attempts.length}
        </span>
      )}
      <small>{step.reuse?.from ? "reused" : <Elapsed of={stepInterval(step)} />}</small>
    </Link>
  );
}

const listedFailures = 3;

/** Names a run's failures on a phone, whose list of steps is a closed menu. */
function FailedSteps({ run, steps, selected }: { run: Run; steps: Step[]; selected: Step | undefined }) {
  if (steps.every((step) => step === selected)) return null;
  return (
    <nav className="step-list step-failures" aria-label="Failed steps">
      {steps.slice(0, listedFailures).map((step) => (
        <StepLink key={step.id} run={run} step={step} current={step === selected} />
      ))}
      {steps.length > listedFailures && <small>{steps.length - listedFailures} more failures are first in the menu below.</small>}
    </nav>
  );
}
