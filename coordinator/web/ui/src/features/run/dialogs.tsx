import { useQuery } from "@connectrpc/connect-query";
import { useLocation } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Run, Step } from "@proto/types_pb";
import { WorkflowService } from "@proto/views_pb";
import { act } from "@/api/action";
import { runName } from "@/components/Change";
import { FormDialog } from "@/components/Dialog";
import { Checkbox, Input, Select, TextArea, type Values } from "@/components/Form";
import { Loaded } from "@/components/States";
import { Callout } from "@/components/Status";
import { shellWord, shortId } from "@/lib/format";
import { parsePairs } from "@/lib/input";
import { paths } from "@/lib/paths";
import { changedLabels, LabelsField } from "./LabelsField";
import { NoCacheField } from "./NoCacheField";
import { changedParams, ParamFields } from "./ParamFields";
import { stepName } from "./useRun";

interface RunProps {
  run: Run;
  onClose: () => void;
}

type StepProps = RunProps & { step: Step };

export const stepRef = (run: Run, step: Step) => shellWord(`${shortId(run.id)}/${step.id}`);

function useParamSpecs(run: Run) {
  return useQuery(WorkflowService.method.getRunWorkflow, { run: run.id, paramsOnly: true });
}

/** Retries the failed steps of a run, or the given step, with other parameters. */
export function RetryDialog({ run, step, onClose }: RunProps & { step?: Step }) {
  const specs = useParamSpecs(run);
  const retry = async (values: Values) => {
    const scope = !step ? { failed: true } : values("scope") === "from" ? { from: step.id } : { steps: [step.id] };
    const params = changedParams(specs.data?.params ?? [], values, run.params);
    await act(RunService.method.retryRun, { run: run.id, ...scope, params, env: parsePairs(values("env"), "the environment") });
  };
  return (
    <FormDialog
      title={step ? `Retry ${stepName(step)}` : "Retry failed steps"}
      description="Changes apply to the retried steps only. The other steps keep their results."
      submit="Retry"
      onSubmit={retry}
      onClose={onClose}
      disabled={!specs.data}
      command={
        step ? `slipway step retry ${stepRef(run, step)} --param NAME=VALUE` : `slipway runs retry ${shortId(run.id)} --param NAME=VALUE`
      }
    >
      {step && (
        <Select
          name="scope"
          label="Steps"
          options={[
            ["step", "This step"],
            ["from", "This step and all that depend on it"],
          ]}
        />
      )}
      <Loaded query={specs}>{({ params }) => <ParamFields specs={params} current={run.params} />}</Loaded>
      <TextArea
        name="env"
        label="Environment variables"
        rows={2}
        placeholder="DEBUG=1"
        hint={`One NAME=VALUE per line.${run.trust === "protected" ? " A step with changed variables receives no protected secrets." : ""}`}
      />
    </FormDialog>
  );
}

export function RepeatDialog({ run, onClose }: RunProps) {
  const [, navigate] = useLocation();
  const specs = useParamSpecs(run);
  const repeat = async (values: Values) => {
    const params = changedParams(specs.data?.params ?? [], values, run.params);
    const labels = changedLabels(values, run.labels);
    const request = { run: run.id, params, noCache: values("noCache") !== "", labels: labels && { values: labels } };
    const response = await act(WorkflowService.method.repeatRun, request);
    if (response.run) navigate(paths.run(response.run.id));
  };
  return (
    <FormDialog
      title="Run again"
      description={`Starts a new run with the workflow and the source of ${runName(run)}${run.sha && `, at commit ${run.sha.slice(0, 8)}`}.`}
      submit="Start run"
      onSubmit={repeat}
      onClose={onClose}
      disabled={!specs.data}
    >
      {run.trust === "protected" && (
        <Callout tone="warning">The new run will not receive protected secrets. To keep them, retry this run instead.</Callout>
      )}
      <Loaded query={specs}>{({ params }) => <ParamFields specs={params} current={run.params} />}</Loaded>
      <LabelsField labels={run.labels} />
      <NoCacheField defaultChecked={run.noCache} />
    </FormDialog>
  );
}

export function CancelRunDialog({ run, onClose }: RunProps) {
  return (
    <FormDialog
      title="Cancel this run?"
      description="Running steps receive their cancel signal, and waiting steps do not start."
      submit="Cancel run"
      danger
      onClose={onClose}
      command={`slipway runs cancel ${shortId(run.id)}`}
      onSubmit={(values) => act(RunService.method.cancelRun, { run: run.id, reason: values("reason"), hard: values("hard") !== "" })}
    >
      <Input name="reason" label="Reason" hint="Optional. It is shown on the run and in the audit log." />
      {run.steps.some((step) => step.finally) && <Checkbox name="hard" label="Also cancel the finally steps" />}
    </FormDialog>
  );
}

export function CancelStepDialog({ run, step, onClose }: StepProps) {
  return (
    <FormDialog
      title={`Cancel ${stepName(step)}?`}
      description="The steps that need it will not run."
      submit="Cancel step"
      danger
      onClose={onClose}
      command={`slipway step cancel ${stepRef(run, step)}`}
      onSubmit={(values) => act(RunService.method.cancelStep, { run: run.id, step: step.id, reason: values("reason") })}
    >
      <Input name="reason" label="Reason" hint="Optional. It is shown on the step and in the audit log." />
    </FormDialog>
  );
}

export function SkipDialog({ run, step, onClose }: StepProps) {
  return (
    <FormDialog
      title={`Skip ${stepName(step)}?`}
      description={
        step.block
          ? "The steps after this approval are skipped too, unless the workflow lets them continue."
          : "The run continues without the step's outputs. Steps that need its artifacts are skipped too."
      }
      submit="Skip step"
      onClose={onClose}
      command={`slipway step skip ${stepRef(run, step)} -m REASON`}
      onSubmit={(values) => act(RunService.method.skipStep, { run: run.id, step: step.id, reason: values("reason") })}
    >
      <Input name="reason" label="Reason" required hint="It is shown on the step and in the audit log." />
    </FormDialog>
  );
}
