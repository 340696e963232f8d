package wire

import (
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// RunContext is what a run's message says beyond the run itself. Nil functions
// leave their field empty.
type RunContext struct {
	// AgentName names an agent.
	AgentName func(ci.AgentID) string
	// LogPath is where an assigned attempt's files lie, as s3://...
	LogPath func(r *ci.Run, step string, a *ci.Attempt) string
	// Wait says why a step that has not begun waits; nil when it does not.
	Wait func(r *ci.Run, s *ci.StepRun) *ci.WaitReason
}

// RunRow renders a run without its steps, as a row of a list.
func RunRow(r *ci.Run) *pb.Run {
	m := &pb.Run{
		Id: string(r.ID), Tenant: string(r.Tenant),
		State: string(r.State), Reason: string(r.Reason), Message: ci.RedactLogin(r.Message, r.Source.Repo),
		Trust: r.Trust.String(), Repo: ci.RedactRepo(r.Source.Repo), Sha: r.Source.SHA, Ref: r.Source.Ref,
		Branch: r.Source.Branch, Tag: r.Source.Tag, Dirty: r.Source.Dirty,
		Params: r.Params, Environment: r.Environment, NoCache: r.NoCache, Labels: r.Labels,
		CreatedBy: r.CreatedBy.String(),
		CreatedAt: stamp(r.CreatedAt), StartedAt: stamp(r.StartedAt), FinishedAt: stamp(r.FinishedAt),
		Round:    int32(r.Round),
		ExitCode: uint32(ci.ExitCode(r)), Final: Final(r), Hint: r.Reason.Explain(),
	}
	m.Event, m.ConcurrencyGroup, m.IdleSeconds = string(r.Event()), r.Group, r.Idle().Seconds()
	if r.Trigger != nil {
		m.PullRequest = int32(r.Trigger.PullRequest)
	}
	if r.Try != nil {
		m.Event, m.IsTry = string(r.Try.Event), true
	}
	if d := r.Debug; d != nil {
		m.Debug = &pb.DebugRun{Run: string(d.Run), RunName: d.RunName, Lacks: d.Lacks}
	}
	duration, workingSince := r.Duration()
	m.DurationSeconds = new(duration.Seconds())
	m.WorkingSince = stamp(workingSince)
	m.WorkflowKey = string(r.WorkflowKey())
	m.WorkflowFile = strings.ToValidUTF8(r.WorkflowFile(), "?")
	m.Directory = r.Directory()
	m.Failure = runFailure(r)
	m.SavedSeconds = r.TimeSaved().Seconds()
	if promotion := r.Promotion(); promotion != nil {
		m.Service = promotion.Service
	}
	if r.Workflow != nil {
		m.Workflow, m.Description = r.Workflow.Name, r.Workflow.Description
	}
	m.Number, m.Name, m.Change = int32(r.Number), ci.RunName(m.GetWorkflow(), r.Number), Change(r.Source, r.Change)
	if runner := r.ForgeRunner(); runner != nil {
		m.ServedLabel = runner.Key.Label
	}
	if job := r.ForgeJob; job != nil {
		m.ForgeJob = ForgeJob(job)
		if r.Change == nil {
			m.Change = &pb.ChangeSummary{Repository: job.Repo, Subject: job.Name}
		}
	}
	return m
}

// ForgeJob renders a job that a forge has queued.
func ForgeJob(j *ci.ForgeJob) *pb.ForgeJob {
	return &pb.ForgeJob{Id: j.ID, Repository: j.Repo, Name: j.Name, Url: j.URL}
}

// Run renders a run with its steps and attempts.
func Run(r *ci.Run, c RunContext) *pb.Run {
	m := RunRow(r)
	m.Vars, m.Actions = r.Vars, actionsRun(r.Actions)
	for _, w := range r.Warnings {
		m.Warnings = append(m.Warnings, &pb.Problem{
			File: w.File, Line: int32(w.Line), Column: int32(w.Column), Severity: "warning", Code: w.Code, Message: w.Message,
		})
	}
	if r.Workflow != nil && len(r.Steps) == len(r.Workflow.Steps) {
		for _, in := range r.ManualInputs() {
			m.ManualInputs = append(m.ManualInputs, &pb.ManualInput{
				Kind: string(in.Kind), By: in.By.String(), What: in.What, Run: string(in.Run), At: stamp(in.At),
			})
		}
	}
	for i, s := range r.Steps {
		var def *ci.Step
		if r.Workflow != nil && i < len(r.Workflow.Steps) {
			def = &r.Workflow.Steps[i]
		}
		m.Steps = append(m.Steps, step(r, s, def, c))
	}
	m.Warnings = append(m.Warnings, cacheWarnings(m)...)
	return m
}

func actionsRun(a *ci.ActionsRun) *pb.ActionsRun {
	if a == nil {
		return nil
	}
	m := &pb.ActionsRun{Event: a.Event}
	for _, pin := range a.Pins {
		m.Pins = append(m.Pins, &pb.ActionPin{Repo: pin.Repo, Ref: pin.Ref, Commit: pin.Commit})
	}
	return m
}

// Step renders one step of a run.
func Step(r *ci.Run, s *ci.StepRun, c RunContext) *pb.Step {
	var def *ci.Step
	if r.Workflow != nil {
		def = r.Workflow.Step(s.ID)
	}
	return step(r, s, def, c)
}

func step(r *ci.Run, s *ci.StepRun, def *ci.Step, c RunContext) *pb.Step {
	m := &pb.Step{
		Id: s.ID, State: string(s.State), Reason: string(s.Reason), Message: ci.RedactLogin(s.Message, r.Source.Repo),
		Generation: int32(s.Generation), Outputs: s.Outputs,
		StartedAt: stamp(s.StartedAt), FinishedAt: stamp(s.FinishedAt), Hint: s.Reason.Explain(),
	}
	if def != nil {
		m.Name, m.Needs, m.Finally = def.Name, def.Needs, def.Finally
		if v := def.Variant; v != nil {
			m.Group, m.Matrix, m.ShardIndex, m.ShardCount = v.Group, v.Matrix, int32(v.Shard), int32(v.Shards)
		}
		m.Block, m.ChildRun, m.NoManualRetry = block(s, def.Block), string(s.Child), def.NoManualRetry
		m.Promotion, m.RunsIn = s.Promotion, string(def.RunsIn)
		m.Expands = def.Actions != nil && def.Actions.Expands
		started := s.Last() != nil && !s.Last().StartedAt.IsZero()
		m.Debuggable = s.State.Failing() && started && def.Build == nil && def.ForgeRunner == nil && r.Debug == nil
		m.CleanRetry = offersCleanRetry(r, s)
		for _, spec := range def.Artifacts {
			m.ReportsTests = m.GetReportsTests() || spec.Report() == ci.ReportJUnit
		}
		if def.Deploy != nil {
			m.Deploy = def.Deploy.Environment
		}
		for _, service := range def.Services {
			m.Services = append(m.Services, &pb.StepService{Id: service.ID, Image: service.Image, Condition: service.If})
		}
	}
	if s.SkippedBy.Name != "" {
		m.SkippedBy = s.SkippedBy.String()
		if m.Message == "" {
			m.Message = s.SkipNote
		}
	}
	if last := s.Last(); last != nil {
		m.Progress, m.Note = last.Progress, last.Note
		m.Uploading = last.Live() && last.Outcome != 0
	}
	if s.Reuse != nil && s.Reuse.Decided {
		m.Reuse = &pb.StepReuse{From: reusedAttempt(s.ReusedFrom()), Miss: s.Reuse.Miss, NotSaved: s.Reuse.NotSaved}
	}
	if c.Wait != nil {
		m.WaitReason = WaitReason(c.Wait(r, s))
	}
	for _, a := range s.Attempts {
		m.Attempts = append(m.Attempts, attempt(r, s.ID, def, a, c))
	}
	return m
}

func attempt(r *ci.Run, step string, def *ci.Step, a *ci.Attempt, c RunContext) *pb.Attempt {
	m := &pb.Attempt{
		Id: string(a.ID), Number: int32(a.Number), Generation: int32(a.Generation),
		State: a.State.String(), Reason: string(a.Reason), Message: ci.RedactLogin(a.Message, r.Source.Repo),
		AgentId: string(a.Agent), Agent: string(a.Agent),
		ImageDigest: a.ImageDigest, Fence: float64(a.Fence),
		QueuedAt: stamp(a.QueuedAt), StartedAt: stamp(a.StartedAt), FinishedAt: stamp(a.FinishedAt),
		Usage: usage(def, a), Hint: a.Reason.Explain(), Reused: reusedAttempt(a.Reused),
	}
	if a.Exited {
		code := int32(a.ExitCode)
		m.ExitCode = &code
	}
	if a.Agent != "" && c.AgentName != nil {
		m.Agent = c.AgentName(a.Agent)
	}
	if a.AgentName != "" {
		m.Agent = a.AgentName
	}
	m.Zone = a.Zone
	m.ToolCaches = toolCaches(a.ToolCaches)
	m.Preparation = preparation(a.Preparation)
	m.Caches = attemptCaches(def, a)
	m.Workspace = attemptWorkspace(r, def, a)
	for _, image := range a.Images {
		if def != nil && def.Build != nil { // only its dependents pull it
			image.Pulled = ""
		}
		if image.ID != "" {
			m.Images = append(m.Images, &pb.AttemptImage{Name: image.Name, Id: image.ID, PulledFrom: image.Pulled})
		}
	}
	if a.Fence != 0 && c.LogPath != nil {
		m.LogPath = c.LogPath(r, step, a)
	}
	if a.Log != (ci.LogManifest{}) {
		m.Log = &pb.LogManifest{
			Lines: float64(a.Log.Lines), Bytes: float64(a.Log.Bytes), Chunks: int32(a.Log.Chunks),
			Sha256: a.Log.SHA256, Truncated: a.Log.Truncated,
		}
	}
	for _, f := range a.Artifacts {
		m.Artifacts = append(m.Artifacts, Artifact(step, a.Number, f))
	}
	return m
}

func reusedAttempt(from *ci.ReusedAttempt) *pb.ReusedAttempt {
	if from == nil {
		return nil
	}
	return &pb.ReusedAttempt{Run: string(from.Run), RunName: from.RunName, Attempt: int32(from.Number), Seconds: from.Duration.Seconds()}
}

func usage(def *ci.Step, a *ci.Attempt) *pb.Usage {
	if a.Usage == (ci.Usage{}) {
		return nil
	}
	u, limit := a.Usage, a.Resources.Memory
	if def != nil { // the usage leaves out service containers too
		limit = def.OwnResources(a.Resources).Memory
	}
	m := &pb.Usage{
		CpuSeconds: u.CPU.Seconds(), MaxMemory: float64(u.MaxMemory), MemoryLimit: float64(limit),
		ReadBytes: float64(u.ReadBytes), WriteBytes: float64(u.WriteBytes),
	}
	if u.NearLimit(limit) {
		m.Warning = "memory peaked at " + ci.Size(u.MaxMemory) + " of " + ci.Size(limit)
	}
	return m
}

// Artifact renders a file that an attempt of a step kept.
func Artifact(step string, number int, f ci.Artifact) *pb.Artifact {
	return &pb.Artifact{Path: f.Path, Size: float64(f.Size), Sha256: f.SHA256, Step: step, Attempt: int32(number)}
}

// Final reports whether nothing of the run will change any more by itself: it
// is terminal, and so is every attempt, so that logs and artifacts are whole.
func Final(r *ci.Run) bool {
	if !r.State.Terminal() {
		return false
	}
	for _, s := range r.Steps {
		for _, a := range s.Attempts {
			if a.Live() {
				return false
			}
		}
	}
	return true
}
