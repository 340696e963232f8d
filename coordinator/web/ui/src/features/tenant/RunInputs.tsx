import { useState } from "react";
import type { InspectWorkflowResponse, ParamSpec } from "@proto/views_pb";
import { Select, type Values } from "@/components/Form";
import { changedLabels } from "@/features/run/LabelsField";
import { changedParams, control, ParamFields } from "@/features/run/ParamFields";

const environmentOf = (workflow: InspectWorkflowResponse | undefined, name: string) =>
  workflow?.environments.find((each) => each.name === name);

/** What the user has entered, by the name of the control. */
export interface Draft {
  values: Record<string, string>;
  set: (name: string, value: string) => void;
}

/** Keeps the input for each workflow while its controls are gone, as when a branch is being typed. */
export function useDraft(workflow: string): Draft {
  const [all, setAll] = useState<Record<string, Draft["values"]>>({});
  return {
    values: all[workflow] ?? {},
    set: (name, value) => setAll((before) => ({ ...before, [workflow]: { ...before[workflow], [name]: value } })),
  };
}

/** Returns the entered parameters that the declarations can still show. */
function enteredParams(specs: ParamSpec[], { values }: Draft): Record<string, string> {
  return Object.fromEntries(
    specs.flatMap((spec) => {
      const value = values[control(spec)];
      const fits = value !== undefined && (spec.type !== "choice" || spec.options.includes(value));
      return fits ? [[spec.name, value]] : [];
    }),
  );
}

/** Renders the choice of an environment, and the parameters. An entered value takes precedence over the environment's. */
export function RunInputs({ workflow, draft }: { workflow: InspectWorkflowResponse; draft: Draft }) {
  const environment = environmentOf(workflow, draft.values.environment ?? "");
  const skipped = environment?.skip.length ? ` Skips ${environment.skip.join(", ")}.` : "";
  const remember = ({ target }: React.SyntheticEvent) => {
    if (target instanceof HTMLInputElement && target.type === "checkbox") draft.set(target.name, String(target.checked));
    else if (target instanceof HTMLInputElement || target instanceof HTMLSelectElement) draft.set(target.name, target.value);
  };
  return (
    <div className="run-inputs" onChange={remember}>
      {workflow.environments.length > 0 && (
        <Select
          name="environment"
          label="Environment"
          hint={`Selects parameters and grants no secrets.${skipped}`}
          value={environment?.name ?? ""}
          onChange={(event) => draft.set("environment", event.target.value)}
          options={[["", "None"], ...workflow.environments.map((each) => each.name)]}
        />
      )}
      {/* The key gives the controls that were not edited their new defaults. */}
      <ParamFields
        key={JSON.stringify([workflow.file, workflow.params, environment?.params])}
        specs={workflow.params}
        current={{ ...environment?.params, ...enteredParams(workflow.params, draft) }}
      />
    </div>
  );
}

/** Reads the controls of RunInputs, LabelsField and NoCacheField as the fields of a request. */
export function runInputs(workflow: InspectWorkflowResponse | undefined, values: Values) {
  const environment = values("environment");
  return {
    environment,
    noCache: values("noCache") !== "",
    labels: changedLabels(values),
    params: changedParams(workflow?.params ?? [], values, environmentOf(workflow, environment)?.params),
  };
}
