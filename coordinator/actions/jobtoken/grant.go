package jobtoken

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/delivery/policy"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The scopes of the key permissions that grant something.
const (
	contents     = "contents"
	issues       = "issues"
	pullRequests = "pull-requests"
	statuses     = "statuses"
	checks       = "checks"
)

// grant is what a job may do on the forge.
type grant struct {
	permissions map[string]string
	// link is the repository on which the job may use Slipway's account. Without one, the job
	// can only fetch, and fetchOnly says why.
	link      *ci.Repo
	fetchOnly string
	// readOnly, if set, says why the job may not write whatever its permissions are.
	readOnly string
}

// grantOf decides what a job may do.
func grantOf(v *state.View, job jobrouter.Job) grant {
	g, run := grant{permissions: job.Step.Actions.Permissions}, job.Run.ForReading()
	if run.Trigger == nil {
		g.fetchOnly = "a user submitted this run's workflow, so the token can only fetch"
		return g
	}
	if link := v.Repo(run.Trigger.Repo); link != nil && link.Forge != "" && link.Tenant == run.Tenant {
		g.link = link
	} else {
		g.fetchOnly = "the run's repository is not linked on a GitHub or Gitea forge, so the token can only fetch"
	}
	inputs := run.ManualInputs()
	// A member needs no write access on the forge to supply text, which a workflow may execute.
	if i := slices.IndexFunc(inputs, ci.ManualInput.Unchecked); i >= 0 {
		g.readOnly = "the token is read-only because " + inputs[i].By.Name + ", who is not an admin of the tenant, gave the run free text"
	}
	if run.Debug != nil {
		g.readOnly = "the token is read-only in a debug run"
	}
	if job.Attempt.Trust == ci.TrustUntrusted {
		g.readOnly = "the token is read-only for a pull request from a fork, and for what Dependabot starts"
	}
	return g
}

func (g grant) has(scope string, write bool) bool {
	return g.permissions[scope] == "write" || !write && g.permissions[scope] == "read"
}

// check returns an error unless the job may use Slipway's account with one of the scopes. Without scopes, any job may read.
func (g grant) check(write bool, scopes ...string) error {
	level := "read"
	if write {
		level = "write"
	}
	switch {
	case g.link == nil:
		return denied("%s", g.fetchOnly)
	case write && g.readOnly != "":
		return denied("%s", g.readOnly)
	case (write || len(scopes) > 0) && !slices.ContainsFunc(scopes, func(scope string) bool { return g.has(scope, write) }):
		return denied("the job's permissions lack %s: %s", strings.Join(scopes, " or "), level)
	}
	return nil
}

func denied(format string, args ...any) error {
	return ci.Errorf(ci.Forbidden, "GITHUB_TOKEN is not allowed to do this: "+format, args...)
}

// protected reports whether any tenant's link to the repository trusts a ref, or has review rules for it.
// Some forges ignore the case of names.
func protected(v *state.View, repo *ci.Repo, ref string) bool {
	branch, isBranch := strings.CutPrefix(ref, forge.BranchPrefix)
	for _, link := range v.ReposNamed(repo.Forge, repo.Name) {
		// A tag with the default branch's name would shadow it for most clients.
		if strings.EqualFold(decide.ShortName(ref), link.DefaultBranch) {
			return true
		}
		for _, name := range []string{ref, strings.ToLower(ref)} {
			if decide.Trust(link, &ci.Head{Ref: name}) == ci.TrustProtected {
				return true
			}
		}
		for _, name := range append([]string{link.Name}, link.FormerNames...) {
			if isBranch && len(policy.ReviewPolicies(v.Policies(link.Tenant), policy.Target{Tenant: link.Tenant, Repo: name, Branch: branch})) > 0 {
				return true
			}
		}
	}
	return false
}
