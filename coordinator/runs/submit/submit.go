// Package submit is the only way to create a run. The API, triggers and pipelines
// authenticate their callers and then pass a Request here, so that every run is
// checked against the same grants and limits.
package submit

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memorybudget"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/spec"
)

const (
	maxKey = 256 // bytes of an idempotency key
	// maxFirst limits the ops that share a log entry with a new run; the engine
	// proposes the rest.
	maxFirst = 128
)

// Proposer commits commands. ProposeAll commits them in one log entry, in order.
type Proposer interface {
	state.Proposer
	ProposeAll(ctx context.Context, cmds []state.Command) []error
}

// Config is what a Submitter needs.
type Config struct {
	Store    interface{ View() *state.View }
	Proposer Proposer
	// First returns the ops that a new run needs immediately. Committing them with the
	// run saves a disk sync. If it is nil, the engine proposes them.
	First func(*ci.Run) []state.Op
	Now   func() ci.ClusterTime
	// Uploads holds source archives below Root.
	Uploads interface {
		Stat(ctx context.Context, key string) (objectstore.Object, error)
	}
	Root string // s3://bucket/prefix/<cluster id>
	// Seal encrypts the login of a repository URL.
	Seal func(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	// UploadWarnings returns the warnings about uploaded steps that need the run's repository. It may be nil.
	UploadWarnings func(ctx context.Context, r *ci.Run, uploader string, steps []ci.Step) []ci.Warning
	// Lacks returns the commits of a linked repository that head contains and commit does not, or nil if that is unknown. It may be nil.
	Lacks func(ctx context.Context, link *ci.Repo, commit, head string) []string
	// Memory is the coordinator's memory in bytes, which limits the runs that it accepts. Zero counts as 8 GiB.
	Memory int64
}

// Request describes a run to create.
type Request struct {
	Tenant ci.TenantID
	Actor  ci.Actor
	// Key makes the request idempotent within the tenant. It may be empty.
	Key string
	// Digest identifies the API request. If it is set, a Key that belongs to a different request is refused.
	Digest string
	// MayDiffer returns the earlier run instead, if it has the same actor or workflow.
	MayDiffer  bool
	Workflow   *ci.Workflow
	Source     ci.Source
	Params     map[string]string // as given; defaults are filled in
	Only, Skip []string          // ids of steps and groups
	// Environment selects the workflow's parameters and skipped steps. It grants nothing.
	Environment string
	// Target is the deployed service for steps with runs_in: environment. It must never come
	// from an API caller, because Target.Granted releases the deployment's secrets.
	Target *ci.Target
	// Changes decides if_changed. If it is nil, the changes are unknown and every step runs.
	Changes *Changes
	// Passed has the steps with if_changed that have passed with this commit's files. With a Trigger, no other step is skipped.
	Passed map[string]ci.FilteredStep
	// HostPaths allows Source.Repo to be a path on the build hosts. Other tenants'
	// sources are there too, so only a caller who sees every tenant may use one.
	HostPaths bool
	// Trust is decided by the server. The zero value is ci.TrustMember.
	Trust ci.Trust
	// Trigger is set if the server read the workflow from a linked repository.
	Trigger *ci.Trigger
	// Warnings are the workflow file's, from spec.Problems.RunWarnings.
	Warnings []ci.Warning
	// Admin is set if Actor starts the run by hand as an admin of the tenant.
	Admin bool
	// Upstream is the run that this one follows, or whose trigger step starts it. Its manual input is inherited.
	Upstream *ci.Run
	// Change describes the commit. Only texts that the server read from the repository may be Verified.
	Change *ci.Change
	// Actions describes the event that starts a GitHub Actions workflow. What it leaves empty gets a default.
	Actions *ci.ActionsRun
	// UnlessSkipped refuses such a workflow with ErrSkipped if none of its jobs would run.
	UnlessSkipped bool
	// ExcludeUnsupported is ci.ActionsRun.ExcludeUnsupported.
	ExcludeUnsupported bool
	// NoCache makes the run's build steps skip the layer cache, and its steps reuse no results.
	NoCache bool
	// Dir is ci.Run.Dir.
	Dir string
	// File is ci.Run.File.
	File string
	// Repeats is the run that this one repeats, if any.
	Repeats *ci.Run
	// Labels is ci.Run.Labels.
	Labels map[string]string
	// Parent is the commit to which an upload adds its local changes, or empty.
	Parent string
	// Try is ci.Run.Try. Such a run leaves out the steps that deploy, wait for a user, start other runs or lack a secret.
	Try *ci.Try
	// SecretValues has the secrets that the user of a try has supplied, by name.
	SecretValues map[string][]byte
}

// Result identifies the run of a request.
type Result struct {
	Run ci.RunID
	// Existed reports that the key belongs to an earlier run, which may be archived.
	Existed bool
	// Differed reports that a different request created that run.
	Differed bool
}

// Submitter creates runs.
type Submitter struct{ cfg Config }

// New returns a Submitter.
func New(cfg Config) *Submitter { return &Submitter{cfg: cfg} }

// Submit validates a request and creates its run. When it returns, the local state
// contains the run. An error of kind ci.Exhausted means that the tenant's queue is
// full and nothing was created.
func (s *Submitter) Submit(ctx context.Context, req Request) (Result, error) {
	run, err := s.draft(ctx, &req)
	if err != nil {
		return Result{}, err
	}
	return s.createOnce(ctx, req, run)
}

// Draft validates a request, and returns the run that Submit would create, without its steps.
func (s *Submitter) Draft(ctx context.Context, req Request) (*ci.Run, error) {
	run, err := s.draft(ctx, &req)
	run.Workflow = req.Workflow
	return &run, err
}

// draft returns the fields that state.CreateRun takes, and replaces the request's workflow by the run's.
func (s *Submitter) draft(ctx context.Context, req *Request) (ci.Run, error) {
	*req = withCommitTrust(s.cfg.Store.View(), *req)
	req.Workflow = withEnvironments(s.cfg.Store.View(), req.Workflow)
	if req.Try != nil {
		err := s.prepareTry(ctx, req)
		if err != nil {
			return ci.Run{}, err
		}
	}
	run, err := s.check(ctx, *req)
	if err != nil {
		return run, err
	}
	run.Trigger, run.Warnings, run.Change, run.Try = req.Trigger, req.Warnings, req.Change, req.Try
	run.CommitRun = state.CommitRunOf(s.cfg.Store.View(), &run, req.Repeats)
	link := state.LinkOf(s.cfg.Store.View(), &run)
	run.Vars = state.VariablesOf(s.cfg.Store.View()).Values(run.Tenant, link.Key(), req.Workflow.Vars)
	recordInput(s.cfg.Store.View(), *req, &run)
	warnOfUnusedNoCache(*req, &run, link)
	if req.Workflow.Actions != nil {
		err = bindActions(s.cfg.Store.View(), req, &run)
	} else {
		run.Group, err = group(s.cfg.Store.View(), run, req.Workflow)
	}
	if err != nil {
		return run, err
	}
	return run, checkChildGroup(s.cfg.Store.View(), &run, req.Workflow)
}

// createOnce creates the run, unless the request's key belongs to an earlier one.
func (s *Submitter) createOnce(ctx context.Context, req Request, run ci.Run) (Result, error) {
	if err := s.create(ctx, req, run); err != nil {
		return Result{}, err
	}
	v := s.cfg.Store.View()
	earlier, known := v.Key(req.Tenant, req.Key)
	if !known || ci.RunID(earlier) == run.ID {
		return Result{Run: run.ID}, nil
	}
	res := Result{Run: ci.RunID(earlier), Existed: true}
	if req.Digest == "" {
		return res, nil
	}
	first := state.RequestOfKey(v, req.Tenant, req.Key)
	stored := v.Run(res.Run)
	var related bool
	switch {
	case first != nil:
		res.Differed = first.Digest != req.Digest
		related = first.Caller == req.Actor.String() || first.Workflow == run.WorkflowHash
	case stored != nil: // an older version or a trigger created it
		res.Differed = stored.Workflow.Name != req.Workflow.Name
		related = stored.CreatedBy == req.Actor
	}
	tolerated := req.MayDiffer && related
	if res.Differed && !tolerated {
		return Result{}, state.KeyReused(req.Key)
	}
	return res, nil
}

// check validates a request and returns the fields that state.CreateRun takes.
func (s *Submitter) check(ctx context.Context, req Request) (ci.Run, error) {
	if len(req.Key) > maxKey {
		return ci.Run{}, ci.FieldErrorf(ci.Invalid, "idempotency_key", "the idempotency key has %d bytes, the maximum is %d", len(req.Key), maxKey)
	}
	tenant := s.cfg.Store.View().Tenant(req.Tenant)
	if tenant == nil {
		return ci.Run{}, ci.FieldErrorf(ci.NotFound, "tenant", "there is no tenant %q", req.Tenant)
	}
	if err := CheckLabels(req.Labels); err != nil {
		return ci.Run{}, err
	}
	given, err := spec.EnvironmentParams(req.Workflow, req.Environment, req.Params)
	if err != nil {
		return ci.Run{}, err
	}
	params, err := spec.Params(req.Workflow, given)
	if err != nil {
		return ci.Run{}, err
	}
	if err := selectSteps(&req); err != nil {
		return ci.Run{}, err
	}
	if err := granted(req.Workflow, tenant); err != nil {
		return ci.Run{}, err
	}
	if err := checkHostAccess(s.cfg.Store.View(), req, tenant); err != nil {
		return ci.Run{}, err
	}
	if err := checkSelection(req); err != nil {
		return ci.Run{}, err
	}
	var login string
	req.Source.Repo, login = ci.SplitRepoLogin(req.Source.Repo) // before any error can quote it
	source, err := s.source(ctx, req)
	if err != nil {
		return ci.Run{}, err
	}
	sealed, err := s.sealLogin(ctx, req, source, login)
	if err != nil {
		return ci.Run{}, err
	}
	hash, err := state.HashWorkflow(req.Workflow)
	if err != nil {
		return ci.Run{}, err
	}
	skipped, filtered := unchanged(req)
	return ci.Run{
		ID: ci.RunID(id.New()), Tenant: tenant.ID, WorkflowHash: hash, Source: source,
		Params: params, Only: req.Only, Skip: req.Skip, Trust: req.Trust, RepoLogin: sealed,
		Environment: req.Environment, Target: req.Target, Unchanged: skipped, Filtered: filtered, NoCache: req.NoCache, Dir: req.Dir,
		Labels: req.Labels, File: req.File,
	}, nil
}

// create stores the workflow unless the state has it, then the run.
func (s *Submitter) create(ctx context.Context, req Request, run ci.Run) error {
	v := s.cfg.Store.View()
	known := v.Workflow(run.WorkflowHash) != nil
	if _, repeat := v.Key(run.Tenant, req.Key); !repeat {
		// The state checks the queue again, but by then it would hold the workflow for
		// an hour. A client that submits in a loop must not be able to fill it.
		if err := capacity(v, state.NewRun(&run, req.Workflow, ci.System, state.Stamp{}), memorybudget.Budget(s.cfg.Memory)); err != nil {
			return err
		}
	}
	for {
		if !known {
			if err := s.storeWorkflow(ctx, req); err != nil {
				return err
			}
		}
		err := s.commit(ctx, req, run)
		// A workflow that was unused for an hour may have been dropped since the check.
		if known && ci.KindOf(err) == ci.NotFound && s.cfg.Store.View().Workflow(run.WorkflowHash) == nil {
			known = false
			continue
		}
		return err
	}
}

func (s *Submitter) storeWorkflow(ctx context.Context, req Request) error {
	_, parts, err := state.PackWorkflow(req.Workflow)
	if err != nil {
		return err
	}
	for i := range parts {
		if _, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: req.Actor, Op: &parts[i]}); err != nil {
			return err
		}
	}
	return nil
}

// commit creates the run and queues its first steps in one log entry.
func (s *Submitter) commit(ctx context.Context, req Request, run ci.Run) error {
	create := &state.CreateRun{Run: run, Numbered: run.Debug == nil, Request: req.Digest, Earlier: s.runOfBase(ctx, req, run)}
	created, now := id.Time(string(run.ID)), time.Now()
	if walltime.FutureOnAnyNode(created, now) {
		create.IDLead = created.Sub(now)
	}
	cmds := []state.Command{{Key: req.Key, Actor: req.Actor, Op: create}}
	// Only the state knows whether a group has a free place, and the number that a job's condition can read.
	if s.cfg.First != nil && run.Group == "" && run.Actions == nil {
		at := state.Stamp{Wall: time.Now().UTC(), Cluster: s.cfg.Now()}
		first := s.cfg.First(state.NewRun(&run, req.Workflow, req.Actor, at))
		for _, op := range first[:min(len(first), maxFirst)] {
			cmds = append(cmds, state.Command{Actor: ci.System, Op: op})
		}
	}
	// If the key names an earlier run, this run does not exist and the other commands fail.
	return s.cfg.Proposer.ProposeAll(ctx, cmds)[0]
}
