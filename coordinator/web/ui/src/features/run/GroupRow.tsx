import { ChevronDown, ChevronRight } from "lucide-react";
import { StatusIcon } from "@/components/Status";
import { type Group, groupName, groupState, jobsOf } from "./groups";

/** The row of a matrix in the step list. It shows and hides the matrix's steps. */
export function GroupRow({ group, open, onToggle }: { group: Group; open: boolean; onToggle: () => void }) {
  const jobs = jobsOf(group.steps);
  const passed = jobs.filter((step) => step.state === "passed").length;
  const Chevron = open ? ChevronDown : ChevronRight;
  return (
    <button type="button" className="step-group" aria-expanded={open} onClick={onToggle}>
      <StatusIcon state={groupState(group)} />
      <span className="step-name">{groupName(group)}</span>
      <small>
        {passed}/{jobs.length} passed
      </small>
      <Chevron size={14} aria-hidden />
    </button>
  );
}
