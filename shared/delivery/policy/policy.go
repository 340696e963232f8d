// Package policy defines administrators' policies and the verdicts that they produce.
// shared/spec parses policy files, and coordinator/delivery/policy evaluates them.
//
// The types are stored in the replicated state, so their field names cannot change.
package policy

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// MaxBytes is the maximum size of a policy file.
const MaxBytes = 64 << 10

// Policy is a parsed policy file.
type Policy struct {
	Name string
	// Tenant owns the policy. It is empty for a cluster policy. The server sets Tenant and Version.
	Tenant      ci.TenantID `json:",omitempty"`
	Version     int         `json:",omitempty"`
	Description string      `json:",omitempty"`
	Applies     Scope       `json:",omitzero"`
	Review      *Review     `json:",omitempty"`
	Promote     *Promote    `json:",omitempty"`
	BreakGlass  *BreakGlass `json:",omitempty"`
	// Egress bounds the outgoing connections of the services that the policy selects.
	Egress *service.Egress `json:",omitempty"`
}

// String names the policy and its version, as in "cluster policy production v3".
func (p *Policy) String() string {
	owner := "tenant"
	if p.Tenant == "" {
		owner = "cluster"
	}
	return fmt.Sprintf("%s policy %s v%d", owner, p.Name, p.Version)
}

// Revision is one stored version of a policy.
type Revision struct {
	Policy *Policy
	Text   string
	By     ci.Actor
	At     time.Time
	// Removed marks the version that deleted the policy. It has no text and no rules.
	Removed bool `json:",omitempty"`
}

// Scope selects what a policy applies to. Each list holds glob patterns; an empty list matches everything.
type Scope struct {
	Tenants []string `json:",omitempty"`
	// Tiers, Environments and Services select promotions.
	Tiers        []string `json:",omitempty"`
	Environments []string `json:",omitempty"`
	Services     []string `json:",omitempty"`
	// Repos (OWNER/NAME) and Branches select pull requests. Without Branches, review
	// rules apply to the repository's protected branches.
	Repos    []string `json:",omitempty"`
	Branches []string `json:",omitempty"`
}

// Matches reports whether patterns is empty or one of them matches name. A * also matches slashes.
func Matches(patterns []string, name string) bool {
	flat := func(s string) string { return strings.ReplaceAll(s, "/", "\x00") }
	return len(patterns) == 0 || slices.ContainsFunc(patterns, func(pattern string) bool {
		ok, _ := path.Match(flat(pattern), flat(name))
		return ok
	})
}

// Covers reports whether the policy applies to a tenant.
func (p *Policy) Covers(tenant ci.TenantID) bool {
	return (p.Tenant == "" || p.Tenant == tenant) && Matches(p.Applies.Tenants, string(tenant))
}

// Governs reports whether the policy has rules for the promotions of a service to an environment.
func (p *Policy) Governs(tenant ci.TenantID, service, environment, tier string) bool {
	return (p.Promote != nil || p.BreakGlass != nil) && p.Selects(tenant, service, environment, tier)
}

// Selects reports whether a service in an environment is in the policy's scope.
func (p *Policy) Selects(tenant ci.TenantID, service, environment, tier string) bool {
	s := p.Applies
	return p.Covers(tenant) && Matches(s.Tiers, tier) && Matches(s.Environments, environment) && Matches(s.Services, service)
}

// Review holds the conditions for merging a pull request.
type Review struct {
	Approvals        int      `json:",omitempty"`
	CodeOwners       bool     `json:",omitempty"`
	LatestCommit     bool     `json:",omitempty"`
	NotAuthor        bool     `json:",omitempty"`
	NoChangeRequests bool     `json:",omitempty"`
	Checks           []string `json:",omitempty"`
	// AutoMerge, if true, queues a pull request without /merge. A false in any applicable policy wins.
	AutoMerge *bool `json:",omitempty"`
	// Method is MethodMerge, MethodSquash, MethodRebase or empty. The first applicable policy that sets it wins.
	Method string `json:",omitempty"`
	// Parallel is how many pull requests are tested concurrently. 0 means 1, and the lowest of the applicable policies wins.
	Parallel int `json:",omitempty"`
	// Notify lists the receivers of the queue's events. One without events gets all of them.
	Notify []ci.NotifyTarget `json:",omitempty"`
	// Rebase is set together with MethodRebase. Stored policies have it.
	Rebase bool `json:",omitempty"`
}

// MergesAutomatically reports whether the rules set auto_merge to true. r may be nil.
func (r *Review) MergesAutomatically() bool { return r != nil && r.AutoMerge != nil && *r.AutoMerge }

// The values of Review.Method.
const (
	MethodMerge  = "merge"
	MethodSquash = "squash"
	MethodRebase = "rebase"
)

// ExternalCheck is the prefix of a required check that another system reports to the forge.
const ExternalCheck = "status:"

// Promote holds the gates of a deployment.
type Promote struct {
	// Manual is `auto: false`: a user must request each promotion.
	Manual bool `json:",omitempty"`
	// From lists environments in which the release must be verified.
	From      []string      `json:",omitempty"`
	Soak      time.Duration `json:",omitempty"`
	Approvals *Approvals    `json:",omitempty"`
	Allow     []Window      `json:",omitempty"`
	Freezes   []Window      `json:",omitempty"`
	// BuiltHere requires a release that a run of this cluster built. Ref is RefProtected, RefDefaultBranch or empty.
	BuiltHere bool   `json:",omitempty"`
	Ref       string `json:",omitempty"`
	Deny      []Deny `json:",omitempty"`
	// NoAutoRollback leaves a release in place when its verification fails.
	NoAutoRollback bool `json:",omitempty"`
	// RollbackSkips lists the gates that a requested rollback does not wait for.
	RollbackSkips []Gate `json:",omitempty"`
	// Covers lists the operations that must pass the gates although they keep the release.
	Covers []Operation `json:",omitempty"`
	// Callers extends the gates to whatever reaches the service over the network without being in its `allow`.
	Callers bool `json:",omitempty"`
}

// Operation is a change to a running service that is not a promotion.
type Operation string

// The operations that a policy can cover.
const (
	OperationScale   Operation = "scale"
	OperationRestart Operation = "restart"
)

// The values of Promote.Ref.
const (
	RefProtected     = "protected"
	RefDefaultBranch = "default-branch"
)

// Approvals requires approvals by distinct signed-in users.
type Approvals struct {
	Count int
	// Users and Groups limit who may approve. If both are empty, every user may who can operate the tenant.
	Users  []string `json:",omitempty"`
	Groups []string `json:",omitempty"`
	// Require lists groups that must each have a member among the approvers.
	Require        []string      `json:",omitempty"`
	AllowAuthor    bool          `json:",omitempty"`
	AllowRequester bool          `json:",omitempty"`
	Expires        time.Duration `json:",omitempty"`
}

// Deny closes a gate while its expression is true.
type Deny struct {
	When   string
	Reason string
	Zone   string `json:",omitempty"` // of `now` in the expression; UTC if empty
}

// BreakGlass says who may bypass the policy's gates in an emergency.
type BreakGlass struct {
	Users        []string `json:",omitempty"`
	Groups       []string `json:",omitempty"`
	SecondPerson bool     `json:",omitempty"`
	ReviewWithin time.Duration
}

// Window is a period of time, a recurring time of day, or a recurring time within a period.
type Window struct {
	// From is inclusive and To exclusive. A zero value leaves that side open.
	From time.Time `json:",omitzero"`
	To   time.Time `json:",omitzero"`
	// Recurs, if set, limits the window to certain days and times.
	Recurs *Recurrence `json:",omitempty"`
	Zone   string      `json:",omitempty"` // IANA name; UTC if empty
	Reason string      `json:",omitempty"`
}

// Recurrence selects days and a time of day. A day must match each list that is not empty.
type Recurrence struct {
	Weekdays  []Weekday `json:",omitempty"`
	MonthDays []int     `json:",omitempty"` // negative numbers count from the end of the month
	Months    []int     `json:",omitempty"`
	// Start and End are minutes after midnight. If End is not after Start, it is on the next day.
	Start int `json:",omitempty"`
	End   int `json:",omitempty"`
}

// Weekday is a day of the week. Nth, if not zero, selects one of them in the month; -1 is the last.
type Weekday struct {
	Day time.Weekday
	Nth int `json:",omitempty"`
}
