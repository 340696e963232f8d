import {
  Ban,
  Ellipsis,
  Eraser,
  FastForward,
  Hourglass,
  RotateCw,
  ScrollText,
  SearchX,
  SkipForward,
  SlidersHorizontal,
  Workflow,
} from "lucide-react";
import { lazy, Suspense } from "react";
import { Link, useLocation, useSearchParams } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Attempt, Run, Step } from "@proto/types_pb";
import { act, report } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { useDialog } from "@/components/Dialog";
import { Options } from "@/components/Form";
import { Tabs } from "@/components/Layout";
import { Menu, MenuItem } from "@/components/Menu";
import { Empty, Loading } from "@/components/States";
import { Badge, Callout, StatusIcon, WithCode } from "@/components/Status";
import { Ago, Elapsed } from "@/components/Time";
import { LogViewer } from "@/features/log/LogViewer";
import { RetryPromotionDialog } from "@/features/promotions/Retry";
import { useRetryRefusal } from "@/features/promotions/RunDelivery";
import { actorName, count, sentence, shortId, words } from "@/lib/format";
import { paths } from "@/lib/paths";
import { isFailed, isFinished, isWaiting, toneOf } from "@/lib/states";
import { Approval } from "./Approval";
import { ChildExcerpt } from "./ChildExcerpt";
import { ShellCommand } from "./Debug";
import { CancelStepDialog, RetryDialog, SkipDialog } from "./dialogs";
import { StepCommand } from "./StepCommand";
import { StepDetails } from "./StepDetails";
import { StepReuse } from "./StepReuse";
import { stepName } from "./useRun";

const DeployStep = lazy(() => import("@/features/promotions/DeployStep"));

export function StepPanel({ run, step }: { run: Run; step: Step }) {
  const [, navigate] = useLocation();
  const [query] = useSearchParams();
  const chosen = Number(query.get("attempt")) || undefined;
  const details = query.get("view") === "details";
  const latest = step.attempts.at(-1);
  const attempt = chosen ? step.attempts.find(({ number }) => number === chosen) : latest;
  const href = (number: number | undefined, showDetails: boolean) =>
    paths.step(run.id, step.id, { attempt: number, view: showDetails ? "details" : undefined });
  return (
    <>
      <div className="step-header">
        <div className="step-title">
          <StatusIcon state={step.state} size={18} />
          <h2 className="step-name">{stepName(step)}</h2>
          {step.runsIn && (
            <Badge title="The step runs beside the service, with its network, configuration and identity">In environment</Badge>
          )}
          {step.services.length > 0 && (
            <Badge title={`Their logs follow the step’s output: ${step.services.map(({ id }) => id).join(", ")}`}>
              {count(step.services.length, "service")}
            </Badge>
          )}
          {attempt?.startedAt && !attempt.reused && (
            <small className="truncate">
              <Elapsed of={attempt} /> on {attempt.agent}
            </small>
          )}
        </div>
        <Tabs
          label="Step"
          tabs={[
            { title: step.block ? "Approval" : step.deploy ? "Deployment" : "Log", href: href(chosen, false), current: !details },
            { title: "Details", href: href(chosen, true), current: details },
          ]}
        />
        <div className="actions">
          {step.attempts.length > 1 && (
            <select
              aria-label="Attempt"
              value={attempt?.number}
              onChange={({ target }) => navigate(href(Number(target.value) === latest?.number ? undefined : Number(target.value), details))}
            >
              <Options
                options={step.attempts.map(({ number, state }) => [String(number), `Attempt ${number}: ${words(state).toLowerCase()}`])}
              />
            </select>
          )}
          <StepActions run={run} step={step} />
        </div>
      </div>
      <div className="step-notes">
        {attempt && attempt !== latest ? (
          <Callout
            tone={toneOf(attempt.state)}
            title={`Attempt ${attempt.number} ${words(attempt.state).toLowerCase()}${attempt.message && sentence(attempt.message) !== words(attempt.state) ? `: ${attempt.message}` : ""}`}
          >
            <span>
              This is an earlier attempt. <Link href={href(undefined, details)}>Show the latest</Link>
            </span>
          </Callout>
        ) : (
          <StepReason run={run} step={step} />
        )}
        {attempt === latest && <StepReuse step={step} />}
        {attempt && !details && (isFailed(attempt.state) || step.state === "soft_failed") && <StepCommand run={run} step={step} />}
        {attempt === latest && !details && <ShellCommand run={run} step={step} />}
        {attempt?.usage?.warning && (
          <Callout tone="warning">{sentence(attempt.usage.warning)}. Raise resources.memory before the step runs out.</Callout>
        )}
        {attempt?.log?.truncated && <Callout tone="warning">The log is incomplete. A system line marks where output was dropped.</Callout>}
      </div>
      {chosen && !attempt ? (
        <Empty icon={SearchX} title="Attempt not found">
          <Link href={href(undefined, details)}>Show the latest attempt</Link>
        </Empty>
      ) : details ? (
        <StepDetails run={run} step={step} attempt={attempt} />
      ) : (
        <StepLog run={run} step={step} attempt={attempt} />
      )}
    </>
  );
}

function StepLog({ run, step, attempt }: { run: Run; step: Step; attempt: Attempt | undefined }) {
  if (step.block) return <Approval run={run} step={step} block={step.block} />;
  if (step.deploy) {
    return (
      <Suspense fallback={<Loading />}>
        <DeployStep step={step} />
      </Suspense>
    );
  }
  if (step.childRun) {
    return (
      <>
        {isFailed(step.state) && <ChildExcerpt run={run} step={step} />}
        <Empty icon={Workflow} title="This step started another run">
          <Link className="button" href={paths.run(step.childRun)}>
            Open run {shortId(step.childRun)}
          </Link>
        </Empty>
      </>
    );
  }
  if (step.expands) {
    return (
      <Empty icon={Workflow} title="This step computes a matrix">
        <p>It runs on no agent. When the jobs that it needs have finished, it adds a step for each combination.</p>
      </Empty>
    );
  }
  if (!attempt?.fence) {
    return isWaiting(step.state) ? (
      <Empty icon={Hourglass} title="No log yet">
        <p>Output appears here as soon as an agent starts the step.</p>
      </Empty>
    ) : (
      <Empty icon={ScrollText} title="No log">
        <p>No agent started this step.</p>
      </Empty>
    );
  }
  const { log, state } = attempt;
  const complete = isFinished(state) && state !== "lost" && log?.sha256 && !log.truncated;
  return (
    <LogViewer
      key={attempt.id}
      log={{ run: run.id, step: step.id, attempt: attempt.number }}
      lines={complete ? log.lines : undefined}
      failed={isFailed(state)}
    />
  );
}

/** Explains why a step waits or did not pass. */
function StepReason({ run, step }: { run: Run; step: Step }) {
  const wait = step.waitReason;
  if (step.block && step.state === "blocked") return null;
  if (wait) {
    const forSteps = wait.code === "waiting_for";
    return (
      <Callout
        tone={forSteps || wait.code === "fair_share" || wait.code === "reuse_lookup" ? "neutral" : "warning"}
        title={forSteps ? "Waiting for other steps" : `Waiting: ${wait.message}`}
      >
        {forSteps ? <WithCode text={`This step ${wait.message}`} /> : wait.detail && <WithCode text={sentence(wait.detail)} />}
        {step.state === "queued" && (
          <small>
            Queued <Ago at={wait.since} />. <Link href="/fleet">See the queue</Link>
          </small>
        )}
      </Callout>
    );
  }
  if (step.skippedBy)
    return (
      <Callout tone="neutral" title={`Skipped by ${actorName(step.skippedBy)}`}>
        {step.message}
      </Callout>
    );
  if (!isFinished(step.state)) {
    if (step.uploading) return <Callout tone="active">The step has finished and is uploading its log and artifacts.</Callout>;
    return step.note || step.progress > 0 ? (
      <Callout tone="active">{[step.progress > 0 && `${Math.round(step.progress * 100)}%`, step.note].filter(Boolean).join(" · ")}</Callout>
    ) : null;
  }
  if (step.state === "passed") return null;
  const otherSystem = step.reason === "unsupported" || step.reason === "held_back";
  const cause = step.state === "not_run" && !otherSystem ? run.steps.find(({ state }) => isFailed(state)) : undefined;
  const text = step.message || step.reason.replaceAll("_", " ");
  const detail = sentence(text) === words(step.state) ? "" : text;
  return (
    <Callout tone={toneOf(step.state)} title={`${words(step.state)}${detail && `: ${detail}`}`}>
      {/* The hint for an exit code points to the log, which is right below. */}
      {step.hint && step.reason !== "exit_code" && !(run.debug && step.state === "canceled") && <WithCode text={sentence(step.hint)} />}
      {step.state === "soft_failed" && <span>This failure does not fail the run.</span>}
      {cause && <Link href={paths.step(run.id, cause.id)}>Show {stepName(cause)}</Link>}
    </Callout>
  );
}

function StepActions({ run, step }: { run: Run; step: Step }) {
  const [, navigate] = useLocation();
  const [dialog, open, close] = useDialog();
  const refusal = useRetryRefusal(run);
  if (!useAccess(run.tenant).operate || run.state === "canceling" || run.debug) return null;
  const props = { run, step, onClose: close };
  const finished = isFinished(step.state);
  const ofPromotion = run.event === "promotion";
  const forbidden = step.attempts.length > 0 ? step.noManualRetry : "";
  const retry = (scope: { steps: string[]; clean?: boolean } | { from: string }) =>
    report(act(RunService.method.retryRun, { run: run.id, ...scope }).then(() => navigate(paths.step(run.id, step.id))));
  return (
    <>
      {finished && (
        <Button
          icon={RotateCw}
          disabled={forbidden !== "" || refusal !== ""}
          title={forbidden || refusal?.replaceAll("`", "")}
          onClick={() =>
            ofPromotion ? open(<RetryPromotionDialog run={run.id} step={step.id} onClose={close} />) : retry({ steps: [step.id] })
          }
        >
          Retry step
        </Button>
      )}
      {step.cleanRetry && (
        <Button
          icon={Eraser}
          disabled={forbidden !== "" || refusal !== ""}
          title="Repeat the run’s incremental steps without the files of an earlier run"
          onClick={() => retry({ steps: [step.id], clean: true })}
        >
          Retry clean
        </Button>
      )}
      <Menu trigger={<Button icon={Ellipsis} label="More step actions" />}>
        {finished && !ofPromotion && (
          <MenuItem icon={FastForward} onSelect={() => void retry({ from: step.id })}>
            Retry from here
          </MenuItem>
        )}
        {finished && !ofPromotion && (
          <MenuItem icon={SlidersHorizontal} onSelect={() => open(<RetryDialog {...props} />)}>
            Retry with changes…
          </MenuItem>
        )}
        {!step.block?.guarded && (!finished || !ofPromotion) && !["passed", "soft_failed", "skipped"].includes(step.state) && (
          <MenuItem icon={SkipForward} onSelect={() => open(<SkipDialog {...props} />)}>
            Skip…
          </MenuItem>
        )}
        {!finished && (
          <MenuItem icon={Ban} onSelect={() => open(<CancelStepDialog {...props} />)}>
            Cancel step…
          </MenuItem>
        )}
      </Menu>
      {dialog}
    </>
  );
}
