package ci

// Reason says why a step, attempt or run is in its current state. The list is closed: retry rules, pages and metrics
// use it.
type Reason string

// The reasons.
const (
	ReasonNone             Reason = ""
	ReasonExitCode         Reason = "exit_code"
	ReasonOOM              Reason = "oom"
	ReasonTimeout          Reason = "timeout"
	ReasonCanceledUser     Reason = "canceled_user"
	ReasonSuperseded       Reason = "canceled_superseded"
	ReasonAgentLost        Reason = "agent_lost"
	ReasonAgentShutdown    Reason = "agent_shutdown"
	ReasonImagePull        Reason = "image_pull"
	ReasonCheckout         Reason = "checkout"
	ReasonCache            Reason = "cache"
	ReasonServiceUnready   Reason = "service_unready"
	ReasonSecretMissing    Reason = "secret_missing"
	ReasonPolicy           Reason = "policy"
	ReasonQuota            Reason = "quota"
	ReasonNoAgent          Reason = "no_agent"
	ReasonInfra            Reason = "infra"
	ReasonArtifactUpload   Reason = "artifact_upload"
	ReasonLogUpload        Reason = "log_upload"
	ReasonNoReport         Reason = "no_report"
	ReasonReportedFailure  Reason = "reported_failure"
	ReasonDiskFull         Reason = "disk_full"
	ReasonDockerRestarted  Reason = "docker_restarted"
	ReasonQueueTimeout     Reason = "queue_timeout"
	ReasonIfFalse          Reason = "if_false"
	ReasonDependencyFailed Reason = "dependency_failed"
	ReasonFailFast         Reason = "fail_fast"
	ReasonSkippedByUser    Reason = "skipped_by_user"
	ReasonSkipKey          Reason = "skip"        // the file's own skip
	ReasonNotSelected      Reason = "not_in_only" // left out by --only
	ReasonExpression       Reason = "expression"  // a ${{ }} or if could not be evaluated
	ReasonSelfFenced       Reason = "self_fenced"
	ReasonRejected         Reason = "rejected"     // a block step
	ReasonNotApproved      Reason = "not_approved" // a block step's timeout
	ReasonInvalidPath      Reason = "invalid_path"
	ReasonInvalidUser      Reason = "invalid_user"
	ReasonStepUpload       Reason = "step_upload"
	ReasonTestSplit        Reason = "test_split"
	ReasonMissingTests     Reason = "missing_tests" // a shard lacks the result of a test
	ReasonChildRun         Reason = "child_run"     // the run of a trigger step did not start or pass
	ReasonDeployment       Reason = "deployment"    // the promotion of a deploy step was refused or failed

	ReasonSkippedWith  Reason = "skipped_with"  // a block before the step was skipped, or an input is absent by design
	ReasonInputMissing Reason = "input_missing" // the artifacts of an input matched no file

	ReasonImagePlatform Reason = "image_platform" // the image is for another CPU architecture or operating system

	ReasonFilesUnavailable Reason = "files_unavailable" // required files of an earlier step cannot be fetched now
	ReasonFilesLost        Reason = "files_lost"        // they no longer exist

	ReasonNeedsCleanBuild Reason = "needs_clean_build" // the end of an incremental step shows that its result may be wrong
)

// Reasons lists every reason that a retry rule may name.
var Reasons = []Reason{
	ReasonExitCode, ReasonOOM, ReasonTimeout, ReasonAgentLost, ReasonAgentShutdown,
	ReasonImagePull, ReasonCheckout, ReasonCache, ReasonServiceUnready, ReasonSecretMissing,
	ReasonPolicy, ReasonQuota, ReasonNoAgent, ReasonInfra, ReasonArtifactUpload,
	ReasonLogUpload, ReasonNoReport, ReasonReportedFailure, ReasonDiskFull, ReasonDockerRestarted,
	ReasonSelfFenced,
}

// Infrastructure reports whether the reason is the fleet's fault, not the user's.
func (r Reason) Infrastructure() bool {
	switch r {
	case ReasonAgentLost, ReasonAgentShutdown, ReasonImagePull, ReasonCheckout, ReasonCache,
		ReasonNoAgent, ReasonInfra, ReasonArtifactUpload, ReasonLogUpload,
		ReasonDiskFull, ReasonDockerRestarted, ReasonSelfFenced, ReasonFilesUnavailable, ReasonFilesLost:
		return true
	default:
		return false
	}
}
