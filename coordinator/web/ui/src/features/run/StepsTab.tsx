import { SearchX } from "lucide-react";
import { useState } from "react";
import { Link, useLocation } from "wouter";
import type { Run, Step } from "@proto/types_pb";
import { Options } from "@/components/Form";
import { Empty } from "@/components/States";
import { StatusIcon } from "@/components/Status";
import { Elapsed } from "@/components/Time";
import { words } from "@/lib/format";
import { useNarrow, useShortcut } from "@/lib/hooks";
import { paths } from "@/lib/paths";
import { isFailed, toneOf } from "@/lib/states";
import { GroupRow } from "./GroupRow";
import { combinationName, groupRows, jobsOf } from "./groups";
import type { RunTabProps } from "./tab";
import { StepPanel } from "./StepPanel";
import { stepInterval, stepName, stepOfInterest } from "./useRun";
import { VirtualList } from "./VirtualList";

export function StepsTab({ run, item }: RunTabProps) {
  const [, navigate] = useLocation();
  const narrow = useNarrow();
  const step = item === undefined ? stepOfInterest(run) : run.steps.find(({ id }) => id === item);
  const index = step ? run.steps.indexOf(step) : -1;
  const open = (next: Step | undefined) => {
    if (next) navigate(paths.step(run.id, next.id), { replace: true });
  };
  const failed = (candidate: Step) => isFailed(candidate.state);
  useShortcut("j", () => open(run.steps[index + 1]));
  useShortcut("k", () => open(run.steps[index - 1]));
  useShortcut("f", () => open(run.steps.slice(index + 1).find(failed) ?? run.steps.find(failed)));

  // Without a step in the URL, the page moves along with the run until the user touches a step.
  const pin = () => {
    if (item === undefined) open(step);
  };
  return (
    <div className="steps">
      {narrow ? (
        <select
          className="step-select"
          aria-label="Step"
          value={step?.id}
          onChange={(event) => open(run.steps[event.target.selectedIndex])}
        >
          <Options options={run.steps.map((each) => [each.id, `${stepName(each)} (${words(each.state).toLowerCase()})`])} />
        </select>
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
  const [closed, setClosed] = useState<Record<string, boolean>>({});
  const rows = wanted ? steps : groupRows(steps, (group) => closed[group] !== true);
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
      <VirtualList items={rows} rowHeight={34} focus={selected ? rows.indexOf(selected) : -1}>
        {(step) =>
          "open" in step ? (
            <GroupRow group={step} onToggle={() => setClosed({ ...closed, [step.id]: step.open })} />
          ) : (
            <Link
              href={paths.step(run.id, step.id)}
              className={step.group && !wanted ? "grouped" : undefined}
              aria-current={step === selected ? "page" : undefined}
            >
              <StatusIcon state={step.state} />
              <span className="truncate" title={stepName(step)}>
                {run.actions && step.group && !wanted ? combinationName(stepName(step)) : stepName(step)}
              </span>
              {step.attempts.length > 1 && (
                <span className="count" title={`${step.attempts.length} attempts`}>
                  ×{step.attempts.length}
                </span>
              )}
              <small>{step.reuse?.from ? "reused" : <Elapsed of={stepInterval(step)} />}</small>
            </Link>
          )
        }
      </VirtualList>
    </nav>
  );
}
