import { TextArea, type Values } from "@/components/Form";
import { parsePairs } from "@/lib/input";

function labelsText(labels: Record<string, string>): string {
  return Object.entries(labels)
    .map(([key, value]) => `${key}=${value}`)
    .sort()
    .join("\n");
}

/** The control named labels, for a form that starts a run. */
export function LabelsField({ labels = {} }: { labels?: Record<string, string> }) {
  return (
    <TextArea
      name="labels"
      label="Labels"
      rows={2}
      placeholder="ticket=OPS-42"
      hint="Optional. One NAME=VALUE per line. The list of runs can filter by them."
      defaultValue={labelsText(labels)}
    />
  );
}

/** Returns the labels in a LabelsField, or undefined if they are still the initial ones. */
export function changedLabels(values: Values, initial: Record<string, string> = {}): Record<string, string> | undefined {
  return values("labels") === labelsText(initial) ? undefined : parsePairs(values("labels"), "the labels");
}
