package policy

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/glob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Target is the branch that a pull request would change, as one tenant sees it.
type Target struct {
	Tenant       ci.TenantID
	Repo, Branch string
	Protected    bool
}

// ReviewPolicies returns the policies whose review rules apply to a target.
func ReviewPolicies(all []*policy.Policy, t Target) (list []*policy.Policy) {
	for _, p := range all {
		s := p.Applies
		if p.Review != nil && p.Covers(t.Tenant) && policy.Matches(s.Repos, strings.ToLower(t.Repo)) &&
			(t.Protected || len(s.Branches) > 0) && selectsBranch(p, t.Branch) {
			list = append(list, p)
		}
	}
	return list
}

// selectsBranch also accepts the patterns of workflows, unless the policy merges without a request:
// a pattern that gives a privilege has only its narrowest reading.
func selectsBranch(p *policy.Policy, branch string) bool {
	patterns := p.Applies.Branches
	return policy.Matches(patterns, branch) || !p.Review.MergesAutomatically() && glob.NewFilter(glob.Refs, patterns).Match(branch)
}

// PullRequest holds the facts that review rules need.
type PullRequest struct {
	Head, Author string
	Draft        bool
	// Untrusted is set for a commit from a fork that has no /ok-to-test.
	Untrusted bool
	// Contributors are the accounts that wrote or committed one of its commits, or pushed to its branch.
	Contributors []string
	// Reviews is oldest first. Only the last review of each user counts.
	Reviews []Review
	// Ownership is the result of CodeOwners for the base branch's file.
	Ownership []Ownership
	// AutoMergeWithoutOwners is set if the base branch has no such file, and a policy merges without a request.
	AutoMergeWithoutOwners bool
	// SkippedOwners describes the invalid lines of that file.
	SkippedOwners []string
	// TeamProblem says why some reviewer's teams are unknown.
	TeamProblem string
	// Checks holds the result of each required check of Head, by the name in the policy.
	Checks map[string]Check
	// Unknown holds, for each gate whose facts could not be read, the reason.
	Unknown map[policy.Gate]string
}

// Review is a user's approval or change request.
type Review struct {
	Login, Commit       string
	Approved, Dismissed bool
	// Writer is set if the user is not a bot and has write access to the repository now.
	Writer bool
	// AccessProblem says why the user's access is unknown. The review then counts only if it requests changes.
	AccessProblem string
	// Retargeted is set if the base branch has changed since the review. That voids an
	// approval. A change request stands, or the author could clear it.
	Retargeted bool
	// Teams lists the user's teams among the code owners, as "@org/team" in lower case.
	Teams []string
}

// Check is the result of a required check. The zero value has not been reported.
type Check struct {
	Passed, Failed bool
	// Detail describes the result, as in "passed" or "is running".
	Detail string
	// Unreadable is set if the forge refuses to report the result.
	Unreadable bool
}

// EvaluateReview evaluates the rules of policies, which ReviewPolicies has selected.
func EvaluateReview(policies []*policy.Policy, in PullRequest) (v policy.Verdict) {
	out := &results{verdict: &v, source: policy.SourceBuiltIn}
	if in.Draft {
		out.add(unmet(policy.GateDraft, in.Author+" can mark it as ready", "the pull request is a draft"))
	}
	if in.Untrusted {
		out.add(unmet(policy.GateFork, "a maintainer can comment /ok-to-test", "this commit from a fork has not been allowed to run"))
	}
	for _, p := range policies {
		v.Policies, out.source = append(v.Policies, p.String()), p.String()
		add := func(c policy.Condition, needs ...policy.Gate) {
			for _, gate := range append(needs, c.Gate) {
				if why := in.Unknown[gate]; why != "" {
					c = unmet(c.Gate, "an administrator can correct the cause", "cannot evaluate %s: %s", strings.ReplaceAll(string(c.Gate), "_", " "), why)
				}
			}
			out.add(c)
		}
		rule := p.Review
		if rule.Approvals > 0 {
			add(in.approvals(rule))
		}
		if rule.CodeOwners {
			add(in.codeOwners(rule), policy.GateReviews)
		}
		if rule.NoChangeRequests {
			add(in.changeRequests())
		}
		for _, name := range rule.Checks {
			out.add(in.check(name))
		}
	}
	return v
}

// MergeSettings returns whether the policies turn auto-merge on, and whether merges are squashed.
func MergeSettings(policies []*policy.Policy) (auto, squash bool) {
	method, forbidden := "", false
	for _, p := range policies {
		method = cmp.Or(method, p.Review.Method)
		if on := p.Review.AutoMerge; on != nil {
			auto, forbidden = auto || *on, forbidden || !*on
		}
	}
	return auto && !forbidden, method == policy.MethodSquash
}

// QueueSettings returns how many pull requests the policies let the queue test concurrently, and whether it rebases them.
func QueueSettings(policies []*policy.Policy) (parallel int, rebase bool) {
	method := ""
	for i, p := range policies {
		if method = cmp.Or(method, p.Review.Method); i == 0 || p.Review.Parallel < parallel {
			parallel = p.Review.Parallel
		}
	}
	return max(parallel, 1), method == policy.MethodRebase
}

// standing returns each user's last review unless it was dismissed, by login.
func (in *PullRequest) standing() (list []Review) {
	last := map[string]Review{}
	for _, r := range in.Reviews {
		last[strings.ToLower(r.Login)] = r
	}
	for _, login := range slices.Sorted(maps.Keys(last)) {
		if r := last[login]; !r.Dismissed {
			list = append(list, r)
		}
	}
	return list
}

// approvers returns the approvals that a rule counts, and why it does not count the others.
func (in *PullRequest) approvers(rule *policy.Review) (valid []Review, ignored []string) {
	for _, r := range in.standing() {
		same := func(login string) bool { return strings.EqualFold(login, r.Login) }
		switch {
		case !r.Approved:
		case r.AccessProblem != "":
			ignored = append(ignored, r.accessUnknown())
		case !r.Writer:
			ignored = append(ignored, r.Login+" is not a user with write access")
		case rule.NotAuthor && (same(in.Author) || slices.ContainsFunc(in.Contributors, same)):
			ignored = append(ignored, r.Login+" is an author")
		case r.Retargeted:
			ignored = append(ignored, r.Login+" approved before the base branch changed")
		case rule.LatestCommit && r.Commit != in.Head:
			ignored = append(ignored, r.Login+" approved an earlier commit")
		default:
			valid = append(valid, r)
		}
	}
	return valid, ignored
}

func (r Review) accessUnknown() string {
	return "the access of " + r.Login + " is unknown (" + r.AccessProblem + ")"
}

func (in *PullRequest) approvals(rule *policy.Review) policy.Condition {
	valid, ignored := in.approvers(rule)
	c := met(policy.GateReviews, "%d of %d approving reviews", len(valid), rule.Approvals)
	var logins []string
	for _, r := range valid {
		logins = append(logins, r.Login)
	}
	if len(logins) > 0 {
		c.Why += " (" + abridged(logins) + ")"
	}
	if c.Met = len(valid) >= rule.Approvals; c.Met {
		return c
	}
	if len(ignored) > 0 {
		c.Why += "; not counted: " + abridged(ignored)
	}
	if c.Remedy = "a user with write access can approve"; rule.NotAuthor {
		c.Remedy += ", except its authors"
	}
	return c
}

func (in *PullRequest) codeOwners(rule *policy.Review) policy.Condition {
	c := in.ownerApprovals(rule)
	if len(in.SkippedOwners) > 0 {
		c.Why += "; skipped in CODEOWNERS: " + abridged(in.SkippedOwners)
	}
	return c
}

func (in *PullRequest) ownerApprovals(rule *policy.Review) policy.Condition {
	valid, ignored := in.approvers(rule)
	var paths, owners []string
	for _, o := range in.Ownership {
		if !slices.ContainsFunc(valid, func(r Review) bool {
			return slices.ContainsFunc(o.Owners, func(owner string) bool {
				return strings.EqualFold(owner, "@"+r.Login) || slices.Contains(r.Teams, owner)
			})
		}) {
			paths, owners = append(paths, o.Paths...), append(owners, strings.Join(o.Owners, " or "))
		}
	}
	switch {
	case in.AutoMergeWithoutOwners && rule.Approvals == 0: // otherwise, every pull request would merge unreviewed
		one := *rule
		one.Approvals = 1
		c := in.approvals(&one)
		c.Gate = policy.GateCodeOwners
		c.Why = "the base branch has no CODEOWNERS file, so an automatic merge needs a review: " + c.Why
		return c
	case len(in.Ownership) == 0:
		return met(policy.GateCodeOwners, "no changed file has a code owner")
	case len(paths) == 0:
		return met(policy.GateCodeOwners, "approved by the code owners")
	}
	c := unmet(policy.GateCodeOwners, abridged(owners)+" can approve", "no code owner has approved %s", abridged(paths))
	if len(ignored) > 0 && rule.Approvals == 0 { // otherwise that condition lists them
		c.Why += "; not counted: " + abridged(ignored)
	}
	if in.TeamProblem != "" {
		c.Why += "; " + in.TeamProblem
	}
	return c
}

func (in *PullRequest) changeRequests() policy.Condition {
	var logins, unknown []string
	for _, r := range in.standing() {
		if !r.Approved && (r.Writer || r.AccessProblem != "") {
			logins = append(logins, r.Login)
		}
		if !r.Approved && r.AccessProblem != "" {
			unknown = append(unknown, r.accessUnknown())
		}
	}
	if len(logins) == 0 {
		return met(policy.GateChangeRequests, "no open change request")
	}
	remedy := abridged(logins) + " can approve, or a maintainer can dismiss the review"
	c := unmet(policy.GateChangeRequests, remedy, "changes requested by %s", abridged(logins))
	if len(unknown) > 0 {
		c.Why += "; counted because " + abridged(unknown)
	}
	return c
}

func (in *PullRequest) check(name string) policy.Condition {
	result := in.Checks[name]
	c := met(policy.GateCheck, "check %s %s", name, cmp.Or(result.Detail, "has not reported on this commit"))
	if c.Met = result.Passed; result.Failed {
		c.Remedy = in.Author + " can push a fix, or a maintainer can run it again"
	}
	if result.Unreadable {
		c.Remedy = restoreAccess
	}
	return c
}
