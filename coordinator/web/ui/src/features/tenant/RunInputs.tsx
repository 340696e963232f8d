import { useState } from "react";
import type { InspectWorkflowResponse } from "@proto/views_pb";
import { Select, type Values } from "@/components/Form";
import { changedParams, ParamFields } from "@/features/run/ParamFields";

const environmentOf = (workflow: InspectWorkflowResponse | undefined, name: string) =>
  workflow?.environments.find((each) => each.name === name);

/** Renders the choice of an environment, and the parameters with that environment's values. */
export function RunInputs({ workflow }: { workflow: InspectWorkflowResponse }) {
  const [name, setName] = useState("");
  const environment = environmentOf(workflow, name);
  const skipped = environment?.skip.length ? ` Skips ${environment.skip.join(", ")}.` : "";
  return (
    <>
      {workflow.environments.length > 0 && (
        <Select
          name="environment"
          label="Environment"
          hint={`Selects parameters and grants no secrets.${skipped}`}
          value={environment?.name ?? ""}
          onChange={(event) => setName(event.target.value)}
          options={[["", "None"], ...workflow.environments.map((each) => each.name)]}
        />
      )}
      {/* The key resets the controls when the declarations or the environment's values change. */}
      <ParamFields key={JSON.stringify([workflow.params, environment?.params])} specs={workflow.params} current={environment?.params} />
    </>
  );
}

/** Reads the controls of RunInputs and NoCacheField as the fields of a request. */
export function runInputs(workflow: InspectWorkflowResponse | undefined, values: Values) {
  const environment = values("environment");
  return {
    environment,
    noCache: values("noCache") !== "",
    params: changedParams(workflow?.params ?? [], values, environmentOf(workflow, environment)?.params),
  };
}
