// Package policy evaluates review rules and promotion gates. It is pure: the caller
// supplies every fact, including the time. All applicable policies must hold, and a
// gate that cannot be evaluated is closed.
package policy

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

// Promotion is a request to put a release into an environment, with the facts that its gates need.
type Promotion struct {
	Now time.Time
	// Policies may include policies that do not apply.
	Policies    []*policy.Policy
	Tenant      ci.TenantID
	Service     string
	Environment string
	Tier        string
	Release     Release

	// Automatic is set if the pipeline made the request. Otherwise Requester made it.
	Automatic bool
	// Retried is set if Requester has only retried a run, and has not chosen to end Hold.
	Retried bool
	// Requester has no name if the request came from an API token.
	Requester User
	// Requesters names the other users who may be behind the request, such as the one that its token was issued for.
	Requesters []string
	// Rollback asks to return to a release that was verified in Environment.
	Rollback bool
	// BreakGlass asks to bypass the gates, for the given Reason.
	BreakGlass bool
	Reason     string
	// WaiveUnreadable is set if a tenant admin accepts the conditions that are policy.Condition.Unreadable.
	WaiveUnreadable bool

	// SecretsOf names the guarded services whose environment secrets the deployment uses. Their policies apply too.
	SecretsOf []string
	// NewSecretOf names one of them that belongs to another repository, if no admin has asked to share its secret.
	NewSecretOf string
	// Calls names the peers whose gates cover their callers, and whose `allow` lacks the service. Their policies apply too.
	Calls []string
	// NewCallerOf names one of them that belongs to another repository, if no admin has asked to call it.
	NewCallerOf string
	// ProtectedSecret names a protected secret that the deployment would newly give to the release, or is empty.
	ProtectedSecret string

	// Upstream lists the environments that directly precede Environment in the service's pipeline.
	Upstream []string
	// RunsNothing is set if the release would have no instance in Environment. The pipeline's order,
	// unlike a policy, then accepts a release that had none before.
	RunsNothing bool
	// ServiceApprovals is the service file's rule. It is a gate of its own, so it cannot weaken a policy.
	ServiceApprovals *policy.Approvals
	// Approvals were given for this request by users who still may operate the tenant.
	Approvals []Approval
	// Dependencies are those of the pull requests that the release would ship to Environment.
	Dependencies []Dependency
	// Hold is the reason why automatic promotion to Environment is paused, or empty.
	Hold string
	// ResumedBy names a user whose approval has also lifted Hold for this promotion, or is empty.
	ResumedBy string
	// Unreviewed lists the service's earlier break-glass deployments to Environment that have no review.
	Unreviewed []PendingReview
}

// Release describes the release to deploy.
type Release struct {
	ID, Image, SHA, Ref string
	// Built is set if a run of this cluster built the release. Protected is set if that run had
	// the protected trust level, and DefaultBranch if it ran on the repository's default branch.
	Built, Protected, DefaultBranch bool
	// Manual is what people supplied to the run that built the release.
	Manual []ci.ManualInput
	// ForeignSource says why the release's repository is not the service's, or is empty.
	ForeignSource string
	// ForeignTag says that the release was made from a tag that its owner has not set, or is empty.
	ForeignTag string
	// Uploaded is set if the image was built here for a user, who also supplied the service file.
	Uploaded bool
	// Authors names the users who wrote the changes that would ship, or who created the release.
	Authors []string
	// AuthorsUnknown says why a repository with such changes cannot be read, or is empty.
	AuthorsUnknown string
	// AuthorsIncomplete is set if the forge lists only some of the commits.
	AuthorsIncomplete bool
	// Unlinked is set if the release's repository is no longer linked, so its default branch is unknown.
	Unlinked bool
	// Commits are the commits that would ship, and Files the paths that they change.
	// An expression that reads them cannot be evaluated unless ChangesKnown is set.
	Commits      []Commit
	Files        []string
	ChangesKnown bool
	// Verified holds the release's verification in each environment where it passed.
	Verified map[string]Verification
	// Predecessors has, by environment, the soak time of each release that ran there before this one,
	// newest first. A list ends before the release that the promotion would replace.
	Predecessors map[string][]time.Duration
	// Blocked is the reason why the release is blocked, or empty.
	Blocked string
}

// Commit is a commit that would ship.
type Commit struct{ SHA, Author, Message string }

// Verification says when a release was verified in an environment. Until is when
// another release replaced it there, and zero while it is still deployed.
type Verification struct {
	At, Until time.Time
	// Idle is set if no instance of the release has been healthy there.
	Idle bool
	// Paused is since when the release has had no healthy instance, or zero. At excludes earlier pauses.
	Paused time.Time
	// Down is set if the release should have instances now, and no responsive host has a healthy one.
	Down bool
	// Crashed is set if a crash has restarted the soak time.
	Crashed bool
}

// User is a signed-in user with the groups (PROVIDER:GROUP) that count now.
type User struct {
	Name   string
	Groups []string
	// Guest is set for a user whose approvals never count; see ci.User.CheckApprover.
	Guest bool
}

// Approval is a user's approval of a promotion.
type Approval struct {
	User User
	At   time.Time
}

// PendingReview is a break-glass deployment that must be reviewed by Due.
type PendingReview struct {
	ID  string
	Due time.Time
}

// Decision is the verdict on a promotion, with the settings that the policies give it.
type Decision struct {
	policy.Verdict
	// AutoRollback says whether a failed verification rolls back.
	AutoRollback bool
	// ReviewWithin is the time allowed for the review of a break-glass request.
	ReviewWithin time.Duration
}

// EvaluatePromotion evaluates every gate of a promotion.
func EvaluatePromotion(in Promotion) Decision {
	d := Decision{AutoRollback: true}
	policies := in.applicable()
	for _, p := range policies {
		d.Policies = append(d.Policies, p.String())
		d.AutoRollback = d.AutoRollback && (p.Promote == nil || !p.Promote.NoAutoRollback)
	}
	out := &results{verdict: &d.Verdict, source: policy.SourceBuiltIn}
	in.builtIn(out)
	in.secrets(out)
	if in.Rollback && in.Automatic {
		// It restores what was running, and no user is there to clear a gate.
		return d
	}

	bypassed := map[*policy.Policy]bool{}
	if in.BreakGlass {
		d.ReviewWithin = in.breakGlass(out, policies, bypassed)
	}

	out.source, out.waive = policy.SourceBuiltIn, in.waiver(len(bypassed) > 0, nil)
	in.dependencies(out)

	out.source, out.waive = policy.SourceServiceFile, in.waiver(len(bypassed) > 0, nil)
	for _, env := range in.Upstream {
		if in.RunsNothing && in.Release.Verified[env].Idle {
			out.add(met(policy.GateUpstream, "deployed in %s; it has no instances there or here", env))
			continue
		}
		out.add(in.upstream(env))
	}
	if a := in.ServiceApprovals; a != nil && (a.Count > 0 || len(a.Require) > 0) {
		out.add(in.independentApprovals(a, false))
	}
	for _, p := range policies {
		if p.Promote != nil {
			out.source, out.waive = p.String(), in.waiver(bypassed[p], p.Promote.RollbackSkips)
			in.gates(out, p.Promote, p.Tenant == "")
			in.denyAsOwners(out, p)
		}
	}
	return d
}

func (in *Promotion) applicable() (list []*policy.Policy) {
	for _, p := range in.Policies {
		if len(in.governed(p)) > 0 {
			list = append(list, p)
		}
	}
	return list
}

// waiver returns a function that names the reason to bypass a closed gate, if there is one.
func (in *Promotion) waiver(breakGlass bool, rollbackSkips []policy.Gate) func(policy.Gate) string {
	return func(g policy.Gate) string {
		switch {
		case breakGlass:
			return "break-glass"
		case in.Rollback && (g == policy.GateUpstream || g == policy.GateSoak || slices.Contains(rollbackSkips, g)):
			return "rollback"
		}
		return ""
	}
}

// builtIn adds the gates that hold without a policy. They are listed only when they have something to say.
func (in *Promotion) builtIn(out *results) {
	if in.Release.Blocked != "" {
		out.add(unmet(policy.GateBlocked, "a member can run `slipway release unblock`", "the release is blocked: %s", in.Release.Blocked))
	}
	if in.Rollback {
		if _, ok := in.Release.Verified[in.Environment]; !ok {
			out.add(unmet(policy.GateRollback, "promote the release instead", "the release was never verified in %s, so it is not a rollback target", in.Environment))
		}
		return
	}
	held := in.Hold != "" && (in.Automatic || in.Retried)
	if held && in.ResumedBy != "" {
		out.add(met(policy.GateHold, "the approval of %s resumes automatic promotion", in.ResumedBy))
	} else if held {
		out.add(unmet(policy.GateHold, in.promoteRemedy(), "automatic promotion is on hold: %s", in.Hold))
	}
	if in.BreakGlass {
		return
	}
	for _, r := range in.Unreviewed {
		c := unmet(policy.GateBreakGlassReview, "a tenant administrator other than its requester can review it",
			"the review of break-glass deployment %s is overdue since %s", r.ID, stamp(r.Due))
		if in.Now.Before(r.Due) {
			c = met(policy.GateBreakGlassReview, "the review of break-glass deployment %s is due at %s", r.ID, stamp(r.Due))
			c.Changes = r.Due
		}
		out.add(c)
	}
}

func (in *Promotion) promoteRemedy() string {
	return fmt.Sprintf("a member can run `slipway promote %s`", in.Environment)
}

// gates adds the conditions of one policy.
func (in *Promotion) gates(out *results, p *policy.Promote, ofCluster bool) {
	if p.Manual && in.Automatic {
		out.add(unmet(policy.GateManual, in.promoteRemedy(), "automatic promotion to %s is off", in.Environment))
	}
	// A policy that also covers its own upstream must not make that environment wait for itself.
	from := slices.DeleteFunc(slices.Clone(p.From), func(env string) bool { return env == in.Environment })
	for _, env := range from {
		out.add(in.upstream(env))
	}
	if p.Soak > 0 {
		if len(p.From) == 0 {
			from = in.Upstream
		}
		if len(p.From) == 0 && len(from) == 0 {
			out.add(unmet(policy.GateSoak, "add an earlier environment to the service's pipeline",
				"the release must soak for %s, but no environment precedes %s", span(p.Soak), in.Environment))
		}
		for _, env := range from {
			out.add(in.soak(env, p.Soak))
		}
	}
	if p.Approvals != nil {
		out.add(in.independentApprovals(p.Approvals, ofCluster))
	}
	if len(p.Allow) > 0 {
		out.addTimed(allowWindows(p.Allow, in.Now))
	}
	if len(p.Freezes) > 0 {
		out.addTimed(freezes(p.Freezes, in.Now))
	}
	if p.BuiltHere || p.Ref != "" {
		out.add(in.provenance(p.Ref))
	}
	for _, rule := range p.Deny {
		out.addTimed(in.deny(rule))
	}
}

func (in *Promotion) upstream(env string) policy.Condition {
	switch v, ok := in.Release.Verified[env]; {
	case v.Idle:
		return unmet(policy.GateUpstream, scaleRemedy(env), "not verified in %s: no instance of the release has been healthy there", env)
	case ok:
		c := met(policy.GateUpstream, "verified in %s", env)
		c.Upstream = env
		return c
	}
	return unmet(policy.GateUpstream, fmt.Sprintf("a member can promote the release to %s", env), "not verified in %s", env)
}

func scaleRemedy(env string) string {
	return fmt.Sprintf("a member can run the release in %s with at least one replica", env)
}

func (in *Promotion) soak(env string, want time.Duration) policy.Condition {
	v, ok := in.Release.Verified[env]
	done, end, restarted := v.At.Add(want), earliest(v.Paused, v.Until), ""
	if v.Crashed {
		restarted = " (restarted by a crash)"
	}
	switch {
	case !ok || v.At.IsZero():
		return unmet(policy.GateSoak, fmt.Sprintf("a member can promote the release to %s", env), "the soak time of %s in %s has not started", span(want), env)
	case v.Idle:
		return unmet(policy.GateSoak, scaleRemedy(env),
			"the soak time of %s in %s has not started: no instance has been healthy", span(want), env)
	case !v.Until.IsZero() && end.Before(done):
		return unmet(policy.GateSoak, fmt.Sprintf("a member can promote the release to %s again", env),
			"replaced in %s after %s of the soak time of %s", env, span(end.Sub(v.At)), span(want))
	case v.Down || !end.IsZero() && end.Before(done):
		return unmet(policy.GateSoak, "", "the soak time of %s in %s is paused: no instance is healthy%s", span(want), env, restarted)
	case in.Now.Before(done):
		c := unmet(policy.GateSoak, "", "soaking in %s for %s, until %s%s", env, span(want), stamp(done), restarted)
		c.Changes = done
		explainOutpaced(&c, env, want, in.Release.Predecessors[env])
		return c
	}
	return met(policy.GateSoak, "soaked in %s for %s", env, span(want))
}

// explainOutpaced adds to a running soak that the releases before it were replaced too early, and what to change.
func explainOutpaced(c *policy.Condition, env string, want time.Duration, predecessors []time.Duration) {
	n := slices.IndexFunc(predecessors, func(soaked time.Duration) bool { return soaked >= want })
	if n < 0 {
		n = len(predecessors)
	}
	if n == 0 {
		return
	}
	longest := span(slices.Max(predecessors[:n]))
	replaced := "the previous one was replaced after " + longest
	if n > 1 {
		replaced = fmt.Sprintf("the previous %d were replaced after at most %s", n, longest)
	}
	c.Why += fmt.Sprintf("; releases reach %s faster than they soak, so none ships: %s", env, replaced)
	c.Remedy = fmt.Sprintf("pause merges until then; or an administrator can shorten `soak`, or set `auto: false` for %s", env)
}

// results collects the conditions of one source after another.
type results struct {
	verdict *policy.Verdict
	source  string
	waive   func(policy.Gate) string
}

func (r *results) add(c policy.Condition) { r.addTimed(c, time.Time{}) }

// addTimed adds a condition whose next change was searched for only up to recheck.
func (r *results) addTimed(c policy.Condition, recheck time.Time) {
	c.Source = r.source
	if r.waive != nil && r.waive(c.Gate) != "" {
		c.Changes, recheck = time.Time{}, time.Time{}
		if !c.Met {
			c.Unreadable = false
			c.Met, c.Waived, c.Remedy, c.Why = true, true, "", fmt.Sprintf("%s (bypassed by %s)", c.Why, r.waive(c.Gate))
		}
	}
	r.verdict.Recheck = earliest(r.verdict.Recheck, cmp.Or(c.Changes, recheck))
	r.verdict.Conditions = append(r.verdict.Conditions, c)
}

func met(g policy.Gate, format string, args ...any) policy.Condition {
	return policy.Condition{Gate: g, Met: true, Why: fmt.Sprintf(format, args...)}
}

func unmet(g policy.Gate, remedy, format string, args ...any) policy.Condition {
	return policy.Condition{Gate: g, Remedy: remedy, Why: fmt.Sprintf(format, args...)}
}

// earliest returns the earlier time, where zero means never.
func earliest(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b.UTC()
	}
	return a
}

func stamp(t time.Time) string { return t.UTC().Format("2006-01-02 15:04:05 MST") }

// span formats a duration without zero units at its end.
func span(d time.Duration) string {
	s := d.Round(time.Second).String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}
