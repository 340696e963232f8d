package state

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[StartSandbox](3)
	addOp[FinishSandboxBuild](3)
	addOp[RemoveSandbox](3)
}

// SandboxesTable names the sandboxes in Changes.Tables.
const SandboxesTable = "sandbox"

// Index positions.
const (
	sandboxesByKey = 0 // key, link, pull request; of those that have not been removed
	sandboxesByEnd = 1 // time, link, pull request
)

// SandboxState is the result of a sandbox's latest commit.
type SandboxState string

// The states. A row without one has only builds that wait.
const (
	SandboxDeploying SandboxState = "deploying"
	SandboxVerifying SandboxState = "verifying"
	SandboxReady     SandboxState = "ready"
	SandboxFailed    SandboxState = "failed"
)

// Sandbox ties a pull request to the copy of a service that runs it. A promotion deploys and
// verifies each commit, and the row follows that promotion.
type Sandbox struct {
	Repo        ci.RepoID
	PullRequest int
	Tenant      ci.TenantID
	// Builds are the passing runs that the leader has not examined yet. Queued counts all.
	Builds []SandboxBuild `json:",omitempty"`
	Queued int

	// Key is zero until a commit has been deployed.
	Key       service.Key  `json:",omitzero"`
	Build     SandboxBuild `json:",omitzero"`
	State     SandboxState `json:",omitempty"`
	Message   string       `json:",omitempty"`
	UpdatedAt time.Time    `json:",omitzero"`
	ExpiresAt time.Time    `json:",omitzero"`
	// Seq is the lowest sequence number that Build's promotion can have.
	Seq        uint64   `json:",omitempty"`
	Release    string   `json:",omitempty"` // name
	Deployment int      `json:",omitempty"`
	VerifyRun  ci.RunID `json:",omitempty"`

	// Removed says why the sandbox was removed. The row stays to report that.
	Removed   string         `json:",omitempty"`
	RemovedAt ci.ClusterTime `json:",omitempty"`
}

// SandboxBuild is a passing run of a pull request.
type SandboxBuild struct {
	Number int
	Run    ci.RunID
	Commit string
}

// Live reports whether the row owns a service. It accepts nil.
func (s *Sandbox) Live() bool { return s != nil && s.Key != (service.Key{}) && s.Removed == "" }

// SandboxName returns the name of a pull request's sandbox.
func SandboxName(pullRequest int) string { return "pr-" + strconv.Itoa(pullRequest) }

func sandboxKey(id ci.RepoID, pullRequest int) string {
	return join(string(id), strconv.Itoa(pullRequest))
}

func (s *Sandbox) key() string { return sandboxKey(s.Repo, s.PullRequest) }

var sandboxTable = register(tableSpec[string, *Sandbox]{
	name: SandboxesTable, field: func(t *tables) **table[string, *Sandbox] { return &t.sandboxes },
	less: cmp.Less[string], key: (*Sandbox).key, watched: true, survivesRestore: true,
	indexes: indexed(func(s *Sandbox, emit func(string)) {
		if s.Live() {
			emit(join(s.Key.String(), s.key()))
		}
	}, func(s *Sandbox, emit func(string)) {
		if s.Removed != "" && len(s.Builds) == 0 {
			emit(join(sortable(s.RemovedAt), s.key()))
		}
	}),
	sweep: func(t *tables, now ci.ClusterTime, limit int) {
		for _, s := range expiredKeys(t.sandboxes.indexes[sandboxesByEnd], now, endedHeadLife, limit) {
			t.sandboxes.delete(afterTime(s))
		}
	},
})

// Sandbox returns the row of a pull request, or nil.
func (v *View) Sandbox(id ci.RepoID, pullRequest int) *Sandbox {
	s, _ := v.t.sandboxes.get(sandboxKey(id, pullRequest))
	return s
}

// Sandboxes returns the rows of all links.
func (v *View) Sandboxes() []*Sandbox { return rowsOf(v.t.sandboxes) }

// SandboxesOf returns the rows of a link.
func (v *View) SandboxesOf(id ci.RepoID) []*Sandbox {
	_, rows := repoRows(v.t.sandboxes, id)
	return rows
}

// SandboxAt returns the live row that owns a key, or nil.
func (v *View) SandboxAt(k service.Key) *Sandbox {
	for _, s := range keysUnder(v.t.sandboxes.indexes[sandboxesByKey], k.String()+sep) {
		row, _ := v.t.sandboxes.get(join(split(s)[1:]...))
		return row
	}
	return nil
}

// queueSandboxBuild notes a run that has just ended, if it passed for a pull request's current
// commit. Code from a fork never runs in an environment.
func (x *tx) queueSandboxBuild(r *ci.Run) {
	t := r.Trigger
	h := x.view().Head(t.Repo, ci.PullRef(t.PullRequest))
	current := h.Open() && h.Commit == r.Source.SHA && h.Pull != nil && t.Check != ""
	if r.State != ci.RunPassed || !current || r.Trust == ci.TrustUntrusted || h.Pull.Fork {
		return
	}
	s := *cmp.Or(x.view().Sandbox(t.Repo, t.PullRequest), &Sandbox{Repo: t.Repo, PullRequest: t.PullRequest, Tenant: r.Tenant})
	s.Queued++
	s.Builds = slices.DeleteFunc(slices.Clone(s.Builds), func(b SandboxBuild) bool { return b.Commit != h.Commit || b.Run == r.ID })
	s.Builds = append(s.Builds, SandboxBuild{Number: s.Queued, Run: r.ID, Commit: h.Commit})
	x.t.sandboxes.put(s.key(), &s)
}

// putSandbox stores a changed copy of a row, and updates its pull request.
func (x *tx) putSandbox(s *Sandbox) {
	old, _ := x.t.sandboxes.get(s.key())
	s.UpdatedAt, s.Message = x.stamp.Wall, ci.Cut(s.Message, 2*service.MaxMessage)
	x.t.sandboxes.put(s.key(), s)
	r := x.view().Repo(s.Repo)
	if r == nil || s.State == "" {
		return
	}
	x.refreshChanges(PullOf(r, s.PullRequest))
	status := Report{Repo: s.Repo, Sandbox: s.PullRequest, Check: ci.Check{Name: r.SandboxStatus()}}
	unfinished := old.State == SandboxDeploying || old.State == SandboxVerifying
	if unfinished && old.Removed == "" && old.Build.Commit != s.Build.Commit {
		status.Commit = old.Build.Commit
		x.putReport(status)
	}
	if unfinished || s.Removed == "" || old.Build != s.Build { // removal does not change a result
		status.Commit = s.Build.Commit
		x.putReport(status)
	}
	x.putReport(Report{Repo: s.Repo, PullRequest: s.PullRequest})
}

// sandboxBuild returns a copy of a row and one of its builds that wait.
func (x *tx) sandboxBuild(id ci.RepoID, pullRequest, number int) (*Sandbox, SandboxBuild, error) {
	if s := x.view().Sandbox(id, pullRequest); s != nil {
		if i := slices.IndexFunc(s.Builds, func(b SandboxBuild) bool { return b.Number == number }); i >= 0 {
			return new(*s), s.Builds[i], nil
		}
	}
	return nil, SandboxBuild{}, ci.Errorf(ci.Conflict, "pull request %d has changed or was closed", pullRequest)
}

// StartSandbox gives a pull request its key before the leader requests the promotion of a build.
type StartSandbox struct {
	Repo        ci.RepoID
	PullRequest int
	Build       int
	Key         service.Key
	TTL         time.Duration
}

// Name returns "sandbox.start".
func (*StartSandbox) Name() string { return "sandbox.start" }

func (o *StartSandbox) apply(x *tx) error {
	s, build, err := x.sandboxBuild(o.Repo, o.PullRequest, o.Build)
	if err != nil || s.Build == build {
		return err
	}
	v := x.view()
	owner := v.ServiceOwner(o.Key.Service)
	if owner != "" && owner != s.Tenant && (v.Level() < tenancyLevel || !v.nameAbandoned(o.Key.Service, x.stamp.Wall)) {
		return ci.Errorf(ci.Invalid, "the service name %s belongs to another tenant; choose a different name", o.Key.Service)
	}
	if other := v.SandboxAt(o.Key); other != nil && other.key() != s.key() {
		return ci.Errorf(ci.Invalid, "sandbox %s belongs to a pull request of another repository", o.Key)
	}
	action := "sandbox.update"
	if !s.Live() || s.Key != o.Key {
		action = "sandbox.create"
		x.stopSandbox(s, "the service file names another service or environment")
	}
	x.putSandbox(&Sandbox{
		Repo: s.Repo, PullRequest: s.PullRequest, Tenant: s.Tenant, Builds: s.Builds, Queued: s.Queued,
		Key: o.Key, Build: build, State: SandboxDeploying, ExpiresAt: x.stamp.Wall.Add(o.TTL), Seq: x.nextPromotionSeq(o.Key),
	})
	x.record(ci.AuditEntry{Action: action, Tenant: s.Tenant, SHA: build.Commit, Run: build.Run, After: o.Key.String()}, true)
	return nil
}

// FinishSandboxBuild takes a build off the queue. Error says why it could not be deployed.
type FinishSandboxBuild struct {
	Repo        ci.RepoID
	PullRequest int
	Build       int
	Error       string `json:",omitempty"`
}

// Name returns "sandbox.finish_build".
func (*FinishSandboxBuild) Name() string { return "sandbox.finish_build" }

func (o *FinishSandboxBuild) apply(x *tx) error {
	s, build, err := x.sandboxBuild(o.Repo, o.PullRequest, o.Build)
	if err != nil {
		return err
	}
	s.Builds = slices.DeleteFunc(slices.Clone(s.Builds), func(b SandboxBuild) bool { return b == build })
	switch {
	case o.Error != "":
		if !s.Live() {
			s.Key, s.Removed = service.Key{}, ""
		}
		// The promotion of an earlier commit no longer decides the result.
		s.Build, s.State, s.Message, s.Seq = build, SandboxFailed, o.Error, x.nextPromotionSeq(s.Key)
		s.Release, s.Deployment, s.VerifyRun = "", 0, ""
		x.putSandbox(s)
	case s.State == "" && len(s.Builds) == 0:
		x.t.sandboxes.delete(s.key())
	default:
		x.t.sandboxes.put(s.key(), s)
	}
	return nil
}

// showInSandbox copies the progress of a promotion to the sandbox that it deploys.
func (x *tx) showInSandbox(p *promotion.Promotion) {
	old := x.view().SandboxAt(p.Key)
	if old == nil || p.Seq < old.Seq {
		return
	}
	s := *old
	s.Seq, s.Release, s.Deployment, s.VerifyRun, s.Message = p.Seq, p.ReleaseName(), p.Deployment, p.VerifyRun.ID, ""
	switch {
	case p.State == promotion.Succeeded:
		s.State = SandboxReady
	case p.State.Final():
		s.State, s.Message = SandboxFailed, cmp.Or(p.Message, string(p.State))
	case p.State == promotion.Verifying:
		s.State = SandboxVerifying
	case p.State == promotion.Waiting:
		s.State, s.Message = SandboxDeploying, p.Message
	default:
		s.State = SandboxDeploying
	}
	if s.State != old.State || s.Message != old.Message || s.VerifyRun != old.VerifyRun {
		x.putSandbox(&s)
	} else {
		x.t.sandboxes.put(s.key(), &s)
	}
}

// RemoveSandbox removes a pull request's sandbox with its volumes. A later build creates it again.
type RemoveSandbox struct {
	Repo        ci.RepoID
	PullRequest int
	Reason      string
}

// Name returns "sandbox.remove".
func (*RemoveSandbox) Name() string { return "sandbox.remove" }

func (o *RemoveSandbox) apply(x *tx) error {
	x.removeSandbox(x.view().Sandbox(o.Repo, o.PullRequest), cmp.Or(o.Reason, "it was removed"))
	return nil
}

// removeOutdatedSandbox removes the sandbox of a pull request's earlier commit, if no build will replace it.
func (x *tx) removeOutdatedSandbox(h *ci.Head) {
	s := x.view().Sandbox(h.Repo, h.Pull.Number)
	if h.Pull.NoSandbox != "" && s != nil && s.Build.Commit != h.Commit {
		x.removeSandbox(s, h.Pull.NoSandbox)
	}
}

// removeSandbox accepts nil.
func (x *tx) removeSandbox(old *Sandbox, reason string) {
	switch {
	case old == nil:
		return
	case old.State == "":
		x.t.sandboxes.delete(old.key())
		return
	}
	s := *old
	if s.Builds = nil; s.Removed != "" {
		x.t.sandboxes.put(s.key(), &s)
		return
	}
	s.Removed, s.RemovedAt = ci.Cut(reason, service.MaxMessage), x.stamp.Cluster
	x.putSandbox(&s) // first, so that the row no longer follows the promotion that is canceled next
	x.stopSandbox(old, reason)
}

// stopSandbox removes the service of a live row.
func (x *tx) stopSandbox(s *Sandbox, reason string) {
	if !s.Live() {
		return
	}
	x.record(ci.AuditEntry{
		Action: "sandbox.remove", Tenant: s.Tenant, SHA: s.Build.Commit, Before: fmt.Sprintf("%s of pull request %d", s.Key, s.PullRequest), Reason: reason,
	}, true)
	if x.view().Service(s.Key) == nil {
		x.stopPromotions(s.Key)
		return
	}
	x.nested(&RemoveService{Key: s.Key, Reason: reason})
}

// removeSandboxesOf removes the sandboxes of a link.
func (x *tx) removeSandboxesOf(id ci.RepoID) {
	for _, s := range x.view().SandboxesOf(id) {
		x.removeSandbox(s, "the repository was unlinked")
	}
	x.touchSandboxes(x.view().Sandboxes()) // their changes may have had those
}
