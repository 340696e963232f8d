// Package sandbox deploys pull requests to sandboxes, and removes those that have expired.
// The state queues each passing run of a pull request (state.Sandbox) and removes the sandbox
// when the pull request closes. The leader reads the run's service file and requests a
// promotion under an idempotency key, so a new leader can repeat any step.
package sandbox

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/links"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const buildTimeout = time.Minute

// Releases turns runs into releases.
type Releases interface {
	// ServiceFile returns the service file of a run's commit, or nil if there is none.
	ServiceFile(context.Context, *ci.Run) (*service.File, error)
	BuiltBy(*ci.Run, *service.File) bool
	ReleaseOf(*ci.Run, *service.File) (*service.Release, error)
}

// Leader maintains sandboxes while Run runs.
type Leader struct {
	Store    links.Store
	Proposer state.Proposer
	Releases Releases
	// Promote deploys and verifies a release. Requests with the same idempotency key count once.
	Promote func(ctx context.Context, k service.Key, r *service.Release, idempotencyKey string) error
	// Archived returns a run that has left the state, or ci.NotFound.
	Archived func(context.Context, ci.TenantID, ci.RunID) (*ci.Run, error)
	Log      *slog.Logger
}

func (l *Leader) propose(ctx context.Context, op state.Op) error {
	_, err := l.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}

// build deploys a build or records why it cannot be deployed. After an error it must be repeated.
func (l *Leader) build(ctx context.Context, s *state.Sandbox, b state.SandboxBuild) error {
	ctx, cancel := context.WithTimeout(ctx, buildTimeout)
	defer cancel()
	finish := &state.FinishSandboxBuild{Repo: s.Repo, PullRequest: s.PullRequest, Build: b.Number}
	if err := l.deploy(ctx, s, b); reconcile.Temporary(err) {
		return err
	} else if err != nil {
		finish.Error = err.Error()
	}
	if err := l.propose(ctx, finish); ci.KindOf(err) != ci.Conflict {
		return err
	}
	return nil // a push or a removal has dropped the build
}

var errStopping = ci.Errorf(ci.Unavailable, "the previous sandbox is still stopping")

// deploy does nothing for a run that does not build the release of a service with sandboxes.
func (l *Leader) deploy(ctx context.Context, s *state.Sandbox, b state.SandboxBuild) (err error) {
	v := l.Store.View()
	if h := v.Head(s.Repo, ci.PullRef(s.PullRequest)); !h.Open() || h.Commit != b.Commit {
		return nil
	}
	run := v.Run(b.Run)
	if run == nil {
		if run, err = l.Archived(ctx, s.Tenant, b.Run); err != nil {
			return err
		}
	}
	if run.State != ci.RunPassed { // it is being retried, and is queued again if it passes
		return nil
	}
	file, err := l.Releases.ServiceFile(ctx, run)
	if err != nil {
		return err
	}
	key, settings := target(file, s.PullRequest)
	if settings == nil && s.State != "" {
		return l.propose(ctx, &state.RemoveSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Reason: "the service file has no environment for pull requests"})
	}
	if settings == nil || !l.Releases.BuiltBy(run, file) || state.CheckNotRetired(l.Store.View(), s.Tenant, key.Service) != nil {
		return nil
	}
	if err := l.reviewed(ctx, run, s, key, file.For(key.Environment).Config.DataFrom); err != nil {
		return err
	}
	if err := admit(l.Store.View(), s.Tenant, key); err != nil {
		return err
	}
	release, err := l.Releases.ReleaseOf(run, file)
	// A build step that was skipped leaves no image, as after the pull request has taken back its change.
	unbuilt := err != nil && slices.ContainsFunc(run.Steps, func(step *ci.StepRun) bool { return step.State == ci.StepSkipped })
	if unbuilt && s.Live() && s.Build.Commit != b.Commit {
		return l.propose(ctx, &state.RemoveSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Reason: "the latest commit was not built: " + err.Error()})
	}
	if err != nil {
		return err
	}
	if err := l.propose(ctx, &state.StartSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Build: b.Number, Key: key, TTL: settings.TTL}); err != nil {
		return err
	}
	return l.Promote(ctx, key, release, fmt.Sprint(b.Run, "/", b.Number))
}

// target returns where a file puts a pull request. The settings are nil if it has no sandboxes.
func target(file *service.File, pullRequest int) (service.Key, *service.Sandbox) {
	if file != nil {
		for name, settings := range file.Environments { // at most one has sandboxes
			if settings.Sandbox != nil {
				return service.Key{Environment: name, Service: file.Service, Sandbox: state.SandboxName(pullRequest)}, settings.Sandbox
			}
		}
	}
	return service.Key{}, nil
}

// reviewed checks that the default branch's service file gives the pull request the same key
// as its own file. The key selects the secrets, hosts and IAM role that unreviewed code gets.
// The base branch would not do: a pull request's author can push any base for it.
func (l *Leader) reviewed(ctx context.Context, run *ci.Run, s *state.Sandbox, k service.Key, dataFrom string) error {
	v := l.Store.View()
	repo := v.Repo(s.Repo)
	if repo == nil {
		return ci.Errorf(ci.NotFound, "the repository is no longer linked")
	}
	var file *service.File
	if head := v.Head(s.Repo, forge.BranchPrefix+repo.DefaultBranch); head.Open() {
		at := *run
		at.Source = ci.Source{Repo: repo.URL, SHA: head.Commit, Ref: head.Ref, Branch: repo.DefaultBranch}
		var err error
		if file, err = l.Releases.ServiceFile(ctx, &at); err != nil {
			return fmt.Errorf("on branch %s: %w", repo.DefaultBranch, err)
		}
	}
	if allowed, _ := target(file, s.PullRequest); allowed != k {
		return ci.Errorf(ci.Forbidden, "the service file on branch %s has no sandboxes of %s in environment %s; merge that setting first",
			repo.DefaultBranch, k.Service, k.Environment)
	}
	if dataFrom != "" && dataFrom != file.For(k.Environment).Config.DataFrom {
		return ci.Errorf(ci.Forbidden, "the service file on branch %s does not give sandboxes the data of %s; merge data_from first",
			repo.DefaultBranch, dataFrom)
	}
	return nil
}

// admit checks a key. It must not lead unreviewed code to an environment in which the
// service receives promotions and their secrets.
func admit(v *state.View, tenant ci.TenantID, k service.Key) error {
	if v.Environment(k.Environment) == nil {
		return ci.Errorf(ci.NotFound, "there is no environment %q; an administrator can create it with `slipway env create %[1]s --tier development`", k.Environment)
	}
	if v.ServiceOwner(k.Service) != tenant {
		return nil // the state refuses another tenant's name
	}
	promoted := v.Service(service.Key{Environment: k.Environment, Service: k.Service}) != nil
	if rules := v.Pipeline(k.Service).Rules; rules != nil {
		settings, listed := rules.File.Environments[k.Environment]
		promoted = settings.Sandbox == nil && (promoted || listed || slices.Contains(rules.File.Pipeline, k.Environment))
	}
	if promoted {
		return ci.Errorf(ci.Forbidden, "%s is deployed to %s, so its sandboxes need another environment", k.Service, k.Environment)
	}
	if s := v.Service(k); s != nil && s.Removing {
		return errStopping
	}
	return nil
}
