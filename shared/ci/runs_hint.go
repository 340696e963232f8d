package ci

// hint explains a reason and suggests a remedy.
type hint struct{ meaning, remedy string }

// hints has an entry for every reason, which a test checks.
var hints = map[Reason]hint{
	ReasonExitCode: {
		"the step's command exited with a non-zero code",
		"check the end of the step's log for the error. To see which command failed, start the script with `set -x`",
	},
	ReasonOOM: {
		"the step exceeded its memory limit, and the kernel killed it",
		"raise the step's `resources: {memory: ...}`, or reduce its memory use (fewer parallel compilers or tests, a smaller heap)",
	},
	ReasonTimeout: {
		"the step did not finish within its `timeout` or its tenant's time limit, or printed nothing for its `silence_timeout`",
		"check the log to see where it hung; raise the limit that it reached if the work needs longer",
	},
	ReasonCanceledUser: {
		"a user canceled the run or step",
		"retry it with `slipway runs retry`",
	},
	ReasonSuperseded: {
		"a newer run or attempt replaced this one",
		"check the newer one",
	},
	ReasonAgentLost: {
		"the agent stopped responding and left no status for the step",
		"check with `slipway agent ls` whether the host is down, restarted or disconnected; `retry: {on: [agent_lost]}` retries the step on another agent",
	},
	ReasonAgentShutdown: {
		"the agent was forced to stop while it ran the step",
		"retry the step; use `slipway agent drain` to let steps finish before an agent stops",
	},
	ReasonImagePull: {
		"the agent could not pull the step's image",
		"check the image name and tag, and that the host can reach the registry and is authorized (`registry_auth`, or for a step's own image `docker login` as the agent's user)",
	},
	ReasonImagePlatform: {
		"the image was built for another platform than the host's",
		"use an image for the host's platform, or select matching hosts with `tags: {arch: ...}`",
	},
	ReasonCheckout: {
		"the agent could not check out the run's source",
		"the message has the cause, such as a missing commit, a refused login, or the host's proxy or CA",
	},
	ReasonCache: {
		"the agent could not prepare a cache volume",
		"check the cache's key and path; `slipway agent ls` shows whether the host's disk is full",
	},
	ReasonFilesUnavailable: {
		"the agent could not fetch the files that an earlier step left on another host",
		"check that host and the bucket, and retry; `slipway runs retry --from` the earlier step creates the files again",
	},
	ReasonFilesLost: {
		"the files that an earlier step left for this one no longer exist",
		"retry the run's failed steps with `slipway runs retry`, which also repeats the earlier step",
	},
	ReasonRunnerIdle: {
		"the runner was stopped because no job needed it",
		"nothing is wrong: its job was canceled, or another runner has taken it",
	},
	ReasonNeedsCleanBuild: {
		"the incremental step has changed a file that is no source, or has skipped an artifact",
		"the step is repeated with a clean build; `workspace: continue` avoids the first attempt",
	},
	ReasonServiceUnready: {
		"one of the step's services did not become ready",
		"check the service's log and its `ready` check",
	},
	ReasonSecretMissing: {
		"a secret that the step needs does not exist or is not available to this run",
		"set the secret or correct its name; runs from forks get no secrets, and Dependabot's only after /ok-to-test",
	},
	ReasonPolicy: {
		"a cluster policy does not allow the step",
		"the message names the rule and how to meet it",
	},
	ReasonQuota: {
		"the tenant's quota is exhausted, or the step exceeded its `resources.disk`",
		"the message names the limit; use less, or raise the limit",
	},
	ReasonNoAgent: {
		"no agent in the fleet meets the step's requirements",
		"compare the step's `queue`, `tags` and `resources` with `slipway agent ls`",
	},
	ReasonInfra: {
		"an infrastructure error occurred; the step is not at fault",
		"retry the step; if the error recurs, check the message and the agent's log",
	},
	ReasonInvalidUser: {
		"the step's image does not define its `user`",
		"use names from the image's /etc/passwd and /etc/group, or numbers",
	},
	ReasonInvalidPath: {
		"a path under the step's `workdir`, `sources`, `inputs`, `cache` or `artifacts` cannot be used",
		"correct the workflow; the message names the path and the cause",
	},
	ReasonArtifactUpload: {
		"the agent could not upload the step's artifacts",
		"check the paths under `artifacts`; the end of the log names the file and the cause",
	},
	ReasonLogUpload: {
		"the agent could not upload the log; the step is not at fault",
		"check that the bucket is reachable and has free capacity",
	},
	ReasonNoReport: {
		"the step exited without the final report that its `completion` setting requires",
		"write SUCCESS to $SLIPWAY_REPORT_DIR/complete as the last action, or use `completion: exit`",
	},
	ReasonReportedFailure: {
		"the step reported its own failure, or left outputs or a report that cannot be used",
		"correct what the message names, or check the step's log for details",
	},
	ReasonDiskFull: {
		"the build host's disk is full",
		"free disk space or enlarge the disk, then retry the step",
	},
	ReasonDockerRestarted: {
		"a restart of the host's Docker engine interrupted the step or its Docker commands",
		"retry the step; enable `live-restore` in daemon.json so that containers survive a restart",
	},
	ReasonQueueTimeout: {
		"the step waited in the queue for longer than its `queue_timeout`",
		"`slipway step why` shows what it waited for; add agents or raise `queue_timeout`",
	},
	ReasonIfFalse: {
		"the step's `if` condition was false, or no changed file matched its `if_changed`",
		"no action is needed",
	},
	ReasonSkippedWith: {
		"a `block` before the step was skipped, or a step under its `inputs` left no artifacts for it",
		"no action is needed; `skip_with: []` lets a step run after a skipped `block`",
	},
	ReasonInputMissing: {
		"a pattern under the `artifacts` of one of the step's `inputs` matched no file",
		"correct that pattern, or the command that should write the files",
	},
	ReasonDependencyFailed: {
		"a step that this step needs did not pass",
		"check that step; `slipway runs retry RUN --step STEP` runs this one anyway, and `finally` steps always run",
	},
	ReasonFailFast: {
		"another step failed, and the workflow stops at the first failure",
		"check the step that failed first",
	},
	ReasonSkippedByUser: {
		"a user skipped the step, so it does not fail the run",
		"no action is needed; `slipway audit ls` shows who skipped it and why",
	},
	ReasonUnsupported: {
		"the job cannot run on this fleet",
		"keep it on another CI system; for Arm, an administrator can add a runner",
	},
	ReasonHeldBack: {
		"the job needs a job for Windows, macOS or Arm, which did not run",
		"add `--leave-out-unsupported` to `slipway run`, or to `slipway repo link` for all runs",
	},
	ReasonExcluded: {
		"the job was left out, so the run meets no required check and gives no release",
		"if a gate needs this workflow, move the job to a workflow file of its own",
	},
	ReasonUntried: {
		"`slipway try` left out the step, although it may be a test",
		"pass a missing secret with `--secret NAME`; a step that needs a deployment runs only in a real pull request",
	},
	ReasonSkipKey: {
		"the workflow file sets `skip` on the step, or for the run's environment",
		"remove `skip` to run it",
	},
	ReasonNotSelected: {
		"the step was not selected for this run",
		"start a run without `--only` to run all steps",
	},
	ReasonExpression: {
		"a workflow expression could not be evaluated",
		"the message names the expression and its position; `slipway lint` finds most of these errors before a run",
	},
	ReasonSelfFenced: {
		"the agent lost contact with the coordinators and stopped the step, which must never run twice concurrently",
		"retry the step; `on_disconnect: keep` lets steps continue while the agent is disconnected",
	},
	ReasonRejected:     {"a user rejected it", "the message says who and why; `slipway step retry` asks again"},
	ReasonNotApproved:  {"it was not approved within its `timeout`", "`slipway step retry` asks again"},
	ReasonMissingTests: {"a test of its share has no result", "`slipway tests --plan` compares each share with the reports; `tests.missing: warn` lets the shard pass"},
	ReasonTestSplit:    {"it could not get its share of the tests", "its log has the error of `slipway step split`"},
	ReasonStepUpload:   {"the steps that it uploaded were refused", "the end of its log lists the problems"},
	ReasonDeployment:   {"its deployment was refused or failed", "the message gives the cause; `slipway step retry` requests a new one under the same gates"},
	ReasonChildRun:     {"the run that it triggers did not start or did not pass", "the message names the run or the cause; `slipway step retry` starts a new one"},
}

// Explain says what the reason means and what to do, as two sentences without
// the last full stop; it is empty for no reason.
func (r Reason) Explain() string {
	h, ok := hints[r]
	if !ok {
		return ""
	}
	return h.meaning + ". " + upper(h.remedy)
}

// Hint says what to do; empty for no reason.
func (r Reason) Hint() string { return hints[r].remedy }

func upper(s string) string {
	if s != "" && s[0] >= 'a' && s[0] <= 'z' {
		return string(s[0]-'a'+'A') + s[1:]
	}
	return s
}
