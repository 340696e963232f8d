package supervisor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// hasSecrets reports whether the step receives values that must be masked. Git credentials
// do not count: the step never sees them.
func hasSecrets(s *ci.Step) bool { return s.ReceivesSecrets() }

// fetchCredentials asks the coordinators until they answer or refuse.
func (w *worker) fetchCredentials(ctx context.Context, a *wire.Assignment) (*ci.Credentials, error) {
	if !a.Credentials && !hasSecrets(&a.Step) {
		return &ci.Credentials{}, nil
	}
	fetch := w.sup.deps.Credentials
	if fetch == nil {
		return nil, ci.Errorf(ci.Unsupported, "this agent cannot fetch credentials")
	}
	var creds *ci.Credentials
	var refusal error
	err := w.sup.retryForever(ctx, "fetch the credentials of attempt "+string(w.id), func() (err error) {
		creds, err = fetch(ctx, a.Attempt, a.Fence)
		if isRefusal(err) || ci.KindOf(err) == ci.Forbidden {
			refusal = err
			return nil
		}
		if err != nil {
			w.updateProgress(func(p *wire.Progress) { p.Note = "waiting for credentials: " + err.Error() })
		}
		return err
	})
	w.updateProgress(func(p *wire.Progress) { p.Note = "" })
	known, isKnown := errors.AsType[*ci.Error](refusal)
	switch {
	case err != nil:
		return nil, err
	case isKnown && known.Field == ci.FieldSecret:
		return nil, withReason(ci.ReasonSecretMissing, refusal)
	case refusal != nil:
		return nil, fmt.Errorf("cannot fetch the step's credentials: %w", refusal)
	}
	return creds, withReason(ci.ReasonSecretMissing, checkComplete(&a.Step, creds))
}

// checkComplete keeps a step from running with an empty variable in place of a secret.
func checkComplete(s *ci.Step, c *ci.Credentials) error {
	for _, ref := range s.AllSecrets() {
		if _, ok := c.Secrets[ref.Name]; !ok {
			return fmt.Errorf("secret %s is not available to this run; set it with `slipway secret set %[1]s`", ref.Name)
		}
	}
	for _, token := range s.IDTokens {
		if c.IDTokens[token.Env] == "" {
			return fmt.Errorf("the ID token for %s is not available to this run", token.Env)
		}
	}
	return nil
}

func maskerOf(c *ci.Credentials, others ...string) *mask.Masker {
	return mask.New(append(secretValues(c), others...)...)
}

// secretValues returns the credentials that a step can see.
func secretValues(c *ci.Credentials) []string {
	values := slices.Collect(maps.Values(c.IDTokens))
	for _, v := range c.Secrets {
		values = append(values, string(v))
	}
	for _, r := range c.Registries {
		values = append(values, r.Password, r.Username+":"+r.Password)
	}
	return values
}

// restoreMasking fetches the values of a step that an earlier agent process started. Until
// they arrive, the step's output stays with the runtime and its reports are not read.
func (w *worker) restoreMasking() {
	a := w.entry.Assignment
	w.tasks.Go("credentials", func(ctx context.Context) {
		creds, err := w.fetchCredentials(ctx, &a)
		if err == nil {
			creds, err = w.secretsDir().withSavedLogins(creds)
		}
		switch {
		case ctx.Err() != nil:
		case err != nil:
			w.secrets.fail(err)
		default:
			w.secrets.set(w.maskerFor(&a, creds))
		}
	})
}

// checkout prepares the workspace with the tenant's git credentials.
func (w *worker) checkout(ctx context.Context, e *Entry, git []ci.GitCredential, logLine func(string)) (Workspace, error) {
	a := e.Assignment
	if e.RepoLoginOmitted && !a.Step.Checkout.Disabled {
		// After a restart, the URL's password comes with the next set of assignments.
		select {
		case <-w.repoKnown:
			a.Source.Repo = w.repo
		case <-ctx.Done():
			return Workspace{}, ctx.Err()
		}
	}
	return w.sup.deps.Workspaces.Prepare(ctx, &a, w.carrying, git, w.secretsDir().git(), logLine)
}

// setRepoURL keeps the repository URL as assigned, with any password, in memory. The caller holds the
// supervisor's lock, or has not shared the worker yet.
func (w *worker) setRepoURL(url string) {
	select {
	case <-w.repoKnown:
	default:
		w.repo = url
		close(w.repoKnown)
	}
}

// checkHostAccess refuses a restricted assignment whose step needs host access. The scheduler does not assign
// such steps, but the agent does not rely on that.
func checkHostAccess(a *wire.Assignment) error {
	var what string
	switch {
	case !a.Restricted:
		return nil
	case a.Step.Build != nil && dockerMode(a).Reaches():
		what = "a build on a host without private engines"
	case a.Step.Docker.Reaches():
		what = "docker: " + string(a.Step.Docker)
	case executorOf(&a.Step) == ci.ExecutorProcess:
		what = "a step without an image"
	default:
		return nil
	}
	remedy := fmt.Sprintf("use a pool of the tenant's own, or `slipway tenant grant %s %s`", a.Tenant, ci.GrantHostAccess)
	if a.Trust == ci.TrustUntrusted {
		remedy = "pull requests from forks never have it"
	}
	if a.Step.Docker.Reaches() {
		remedy += "; " + ci.PrivateEngineHint
	}
	return &runtime.Problem{Reason: ci.ReasonPolicy, Err: fmt.Errorf("%s needs host access; %s", what, remedy)}
}
