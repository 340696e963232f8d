import { Ban, Ellipsis, Play, Recycle, RotateCw, Route, ScrollText, SlidersHorizontal, Timer, User } from "lucide-react";
import { Link, useLocation } from "wouter";
import { RunService } from "@proto/api_pb";
import type { Run } from "@proto/types_pb";
import { act, report } from "@/api/action";
import { useAccess } from "@/app/session";
import { Button } from "@/components/Button";
import { Change, ChangeDetails } from "@/components/Change";
import { useDialog } from "@/components/Dialog";
import { OutsideLink } from "@/components/Links";
import { Menu, MenuItem } from "@/components/Menu";
import { Badge, StatusBadge, StatusIcon } from "@/components/Status";
import { Ago } from "@/components/Time";
import { RetryPromotionDialog } from "@/features/promotions/Retry";
import { RunDelivery, useRetryRefusal } from "@/features/promotions/RunDelivery";
import { workflowOf } from "@/features/workflow/identity";
import { count, duration, sentence, shortId } from "@/lib/format";
import { paths, withQuery } from "@/lib/paths";
import { isFailed, isFinished } from "@/lib/states";
import { CancelRunDialog, RepeatDialog, RetryDialog } from "./dialogs";
import { ForgeLink } from "./ForgeLink";
import { RunDuration } from "./RunCause";
import { RunSource, startedBy } from "./RunSource";
import { reusedSteps } from "./StepReuse";

export function RunHeader({ run }: { run: Run }) {
  const failing = run.steps.some((step) => isFailed(step.state));
  const notRun = run.steps.filter((step) => step.reason === "unsupported").length;
  return (
    <div className="run-header">
      <StatusIcon state={run.state} size={26} />
      <div className="run-title">
        <div className="run-name">
          <h1>
            <Link href={paths.tenant(run.tenant)}>{run.tenant}</Link> <span className="muted">/</span>{" "}
            <Link href={paths.workflow(workflowOf(run))}>{run.workflow}</Link>
            {run.number > 0 && <span title={run.id}>#{run.number}</span>}
          </h1>
          {run.number === 0 && (
            <code className="muted" title={run.id}>
              {shortId(run.id)}
            </code>
          )}
          <span role="status" aria-label="Run state" className="inline">
            <StatusBadge state={run.state} />
          </span>
          {failing && !isFinished(run.state) && <Badge tone="danger">Failing</Badge>}
          {notRun > 0 && (
            <Badge tone="warning" title="They need another operating system or CPU architecture">
              {count(notRun, "job")} not run
            </Badge>
          )}
          {run.actions && <Badge title="The workflow is a GitHub Actions file">GitHub Actions</Badge>}
          {run.servedLabel && <Badge title="The run’s state is that of the runner program. The forge has the job’s result.">Runner</Badge>}
          {run.environment && <Badge title="The environment that selected the parameters">{run.environment}</Badge>}
          {Object.entries(run.labels)
            .sort()
            .map(([key, value]) => (
              <Badge key={key} title={`Label ${key}=${value}`}>
                {shortLabel(`${key}=${value}`)}
              </Badge>
            ))}
          {run.noCache && (
            <Badge title="No step reuses a result or reads a tool cache, and build steps skip the layer cache">No cache</Badge>
          )}
          {run.trust === "protected" && <Badge title="The workflow was read from a protected ref">Protected</Badge>}
          {run.trust === "untrusted" && (
            <Badge tone="warning" title="The run has no secrets and no host access">
              Untrusted
            </Badge>
          )}
        </div>
        <div className="run-change">
          <Change change={run.change} />
        </div>
        <div className="meta">
          <ChangeDetails change={run.change} />
          <RunSource run={run} />
          <span className="inline">
            <User size={14} />
            <span>
              Started {startedBy(run)}, <Ago at={run.createdAt} />
            </span>
          </span>
          <Link
            className="inline"
            href={paths.run(run.id, "timeline")}
            title="How long its steps have worked, and how long it has waited. Shows where the time went."
          >
            <Timer size={14} />
            <RunDuration run={run} minWait={1} />
          </Link>
          {reusedSteps(run) > 0 && (
            <span className="inline" title="The total duration of the attempts whose results were reused">
              <Recycle size={14} />
              {count(reusedSteps(run), "step")} reused, {duration(run.savedSeconds)} saved
            </span>
          )}
          <ForgeLink run={run} />
          {run.forgeJob && <OutsideLink url={run.forgeJob.url}>The job’s log and result</OutsideLink>}
          <RunDelivery run={run} />
          {run.message && !(failing && run.state === "failed") && <span>{sentence(run.message)}</span>}
        </div>
      </div>
      <RunActions run={run} failing={failing} />
    </div>
  );
}

function RunActions({ run, failing }: { run: Run; failing: boolean }) {
  const [, navigate] = useLocation();
  const { operate } = useAccess(run.tenant);
  const [dialog, open, close] = useDialog();
  const finished = isFinished(run.state);
  const refusal = useRetryRefusal(run);
  const ofPromotion = run.event === "promotion";
  const retryable =
    operate && !run.debug && !run.servedLabel && run.state !== "canceling" && (failing || (finished && run.state !== "passed"));
  return (
    <div className="actions">
      {retryable && (
        <Button
          variant={refusal === "" ? "primary" : undefined}
          disabled={refusal !== ""}
          title={refusal?.replaceAll("`", "")}
          icon={RotateCw}
          onClick={() =>
            ofPromotion
              ? open(<RetryPromotionDialog run={run.id} onClose={close} />)
              : report(act(RunService.method.retryRun, { run: run.id, failed: true }))
          }
        >
          {failing ? "Retry failed" : "Retry"}
        </Button>
      )}
      {operate && !finished && (
        <Button icon={Ban} onClick={() => open(<CancelRunDialog run={run} onClose={close} />)}>
          Cancel
        </Button>
      )}
      <Menu trigger={<Button icon={Ellipsis} label="More run actions" />}>
        {retryable && !ofPromotion && (
          <MenuItem icon={SlidersHorizontal} onSelect={() => open(<RetryDialog run={run} onClose={close} />)}>
            Retry with changes…
          </MenuItem>
        )}
        {operate && !run.debug && run.trust !== "untrusted" && (
          <MenuItem icon={Play} onSelect={() => open(<RepeatDialog run={run} onClose={close} />)}>
            Run again…
          </MenuItem>
        )}
        {run.sha && (
          <MenuItem icon={Route} onSelect={() => navigate(paths.commit(run.sha))}>
            Trace the commit
          </MenuItem>
        )}
        <MenuItem icon={ScrollText} onSelect={() => navigate(withQuery("/audit", { run: run.id }))}>
          Show in the audit log
        </MenuItem>
      </Menu>
      {dialog}
    </div>
  );
}

/** Keeps a badge within the width of a phone. */
function shortLabel(label: string): string {
  return label.length > 40 ? `${label.slice(0, 39)}…` : label;
}
