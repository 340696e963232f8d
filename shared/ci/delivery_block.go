package ci

import (
	"slices"
	"strings"
	"time"
)

// Block makes a step wait for approval instead of running on an agent. The values
// of its fields become the step's outputs.
type Block struct {
	Prompt  string // template
	Fields  []Param
	Timeout time.Duration // 0 waits indefinitely
	// Allow, if set, limits who may decide, and keeps the step from being skipped.
	Allow *Approvers
}

// Approvers says who may decide a block step. Without teams and users, any
// signed-in member of the tenant may.
type Approvers struct {
	Teams     []string // groups, as GROUP or PROVIDER:GROUP
	Users     []string
	Min       int // distinct users who must approve
	NotAuthor bool
}

// Approval is one approval of a block step.
type Approval struct {
	By     Actor
	At     time.Time
	Note   string
	Fields map[string]string
}

// Guarded reports whether the step is a block that only certain users may pass.
func (s *Step) Guarded() bool { return s.Block != nil && s.Block.Allow != nil }

// Required returns the number of approvals that the block needs.
func (b *Block) Required() int {
	if b.Allow == nil {
		return 1
	}
	return max(b.Allow.Min, 1)
}

// Check returns why a user may not decide a block step of r, or nil. The user is
// nil for an API token, whose name is free text and proves nothing.
func (a *Approvers) Check(r *Run, u *User, now time.Time) error {
	switch {
	case a == nil:
		return nil
	case u == nil:
		return Errorf(Forbidden, "only a signed-in user may decide this step: run `slipway login`")
	case u.CheckApprover() != nil:
		return u.CheckApprover()
	case a.NotAuthor && u.started(r):
		return Errorf(Forbidden, "%s started this run, and the step needs another user's decision", u.Name)
	case len(a.Teams)+len(a.Users) == 0, slices.Contains(a.Users, u.Name):
		return nil
	}
	for _, group := range u.GroupsAt(now) {
		_, bare, _ := strings.Cut(group, ":")
		if slices.ContainsFunc(a.Teams, func(team string) bool { return strings.EqualFold(team, group) || strings.EqualFold(team, bare) }) {
			return nil
		}
	}
	return Errorf(Forbidden, "%s may not decide this step: it is for %s", u.Name, strings.Join(slices.Concat(a.Teams, a.Users), ", "))
}

// started reports whether the user may be the creator of r. It compares names
// generously: runs name their creator as a user, a token's label or FORGE/LOGIN.
func (u *User) started(r *Run) bool {
	name := r.CreatedBy.Name
	login := name[strings.LastIndex(name, "/")+1:]
	return name == u.Name || strings.EqualFold(login, u.Name) ||
		slices.ContainsFunc(u.Accounts, func(a ForgeAccount) bool { return strings.EqualFold(a.Login, login) })
}

// ChildRun makes a step start a workflow of a linked repository instead of
// running on an agent.
type ChildRun struct {
	Tenant   TenantID // empty is the step's own
	Repo     string   // needed only if the tenant links several repositories
	Workflow string
	Ref      string            // template; empty is the run's commit, or another repository's default branch
	Params   map[string]string // template values
	// Wait gives the step the child's result. Otherwise it passes once the child exists.
	Wait bool
	// Cancel cancels the child when the waiting step is canceled.
	Cancel bool
}

// OnAgent reports whether the step runs on an agent, as attempts.
func (s *Step) OnAgent() bool {
	return s.Block == nil && s.Trigger == nil && s.Deploy == nil && (s.Actions == nil || !s.Actions.Expands)
}

// Upload records the dynamic steps that a step has added.
type Upload struct {
	Digest string // hex sha256 of the uploaded text
	Steps  []string
}
