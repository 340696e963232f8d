// Package commitstate decides what a commit's list of runs does not show: whether more runs will start, which
// workflows could not start, and which runs no longer count.
package commitstate

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// eventGrace is how long after its next poll a link can still be expected to handle an event. A link that
// cannot read its repository, or whose branch was deleted first, never does.
const eventGrace = 10 * time.Minute

// Link is a linked repository with its recorded refs and events.
type Link struct {
	Repo       *ci.Repo
	Heads      []*ci.Head
	Deliveries []*ci.Delivery
}

// Commit is a commit, or a prefix of its ID, and its runs, newest first.
type Commit struct {
	SHA  string
	Runs []*ci.Run
}

// Pending reports whether an event of the commit may still start runs. An event creates its runs one after
// another, and each link of a monorepo handles it separately.
func (c Commit) Pending(links []Link, now time.Time) bool {
	for _, link := range links {
		if slices.ContainsFunc(link.Deliveries, c.awaits) {
			return true
		}
	}
	for _, run := range c.Runs {
		if !followsRef(run) {
			continue
		}
		own := slices.IndexFunc(links, func(l Link) bool { return l.Repo.ID == run.Trigger.Repo })
		if own >= 0 && slices.ContainsFunc(links, func(l Link) bool { return l.owes(run, links[own], now) }) {
			return true
		}
	}
	return false
}

func (c Commit) awaits(d *ci.Delivery) bool {
	ofRun := slices.ContainsFunc(c.Runs, func(r *ci.Run) bool { return r.ID == d.Run })
	return !d.Done && (ofRun || strings.HasPrefix(d.Commit, c.SHA))
}

// followsRef reports whether a change of a branch, tag or pull request has started the run.
func followsRef(run *ci.Run) bool {
	events := []ci.TriggerEvent{ci.OnPush, ci.OnTag, ci.OnPullRequest}
	return run.Trigger != nil && slices.Contains(events, run.Trigger.Event) && !ci.IsMergeTestRef(run.Trigger.From)
}

// owes reports whether the link has yet to handle the event for which the link origin has started a run.
func (l Link) owes(run *ci.Run, origin Link, now time.Time) bool {
	sameRepository := l.Repo.URL == origin.Repo.URL && l.Repo.Forge == origin.Repo.Forge
	expected := l.Repo.CreatedAt.Before(run.CreatedAt) && now.Sub(run.CreatedAt) < l.Repo.Poll+eventGrace
	if !sameRepository || !expected || l.handled(run) {
		return false
	}
	// A link that polls later can skip the commit, and catch up at a newer one.
	caughtUp := origin.handled(run) && l.commitAt(run.Trigger.From) == origin.commitAt(run.Trigger.From)
	return !caughtUp
}

// handled reports whether the link has recorded the run's commit on its ref, or a later change of that ref.
func (l Link) handled(run *ci.Run) bool {
	ref := run.Trigger.From
	return l.commitAt(ref) == run.Source.SHA || slices.ContainsFunc(l.Deliveries, func(d *ci.Delivery) bool {
		sameRef := d.Ref == ref || (d.Kind == ci.DeliveryPullRequest && ci.PullRef(d.PullRequest) == ref)
		return d.Done && sameRef && (d.Commit == run.Source.SHA || d.At.After(run.CreatedAt))
	})
}

func (l Link) commitAt(ref string) string {
	i := slices.IndexFunc(l.Heads, func(h *ci.Head) bool { return h.Ref == ref })
	if i < 0 {
		return ""
	}
	return l.Heads[i].Commit
}

// Heads returns the open refs that the links have recorded at the commit.
func (c Commit) Heads(links []Link) (heads []*ci.Head) {
	for _, link := range links {
		for _, head := range link.Heads {
			if head.Open() && strings.HasPrefix(head.Commit, c.SHA) {
				heads = append(heads, head)
			}
		}
	}
	return heads
}

// Unstarted describes each workflow that should have a run of the commit, but has none. It knows those only while
// the commit is the head of a ref. A file that its link leaves out would run no job, so it is never among them.
func (c Commit) Unstarted(links []Link) (problems []string) {
	for _, link := range links {
		for _, head := range c.Heads([]Link{link}) {
			for _, check := range head.Checks {
				unstarted := slices.Contains([]ci.CheckState{ci.CheckInvalid, ci.CheckRefused, ci.CheckApproval}, check.State)
				if unstarted && !link.leavesOut(check.File) {
					problems = append(problems, fmt.Sprintf("%s did not start: %s", check.File, cmp.Or(check.Message, string(check.State))))
				}
			}
		}
	}
	slices.Sort(problems)
	return slices.Compact(problems)
}

// leavesOut reports whether the link leaves out all jobs of a GitHub Actions workflow by the name of its file.
func (l Link) leavesOut(file string) bool {
	return ci.ActionsPath(file) != "" && slices.Contains(l.Repo.LeaveOut, path.Base(file))
}

// work identifies a workflow, and occasion the reason to run it.
type (
	work struct {
		tenant                                           ci.TenantID
		repo, file, name, directory, environment, target string
		localChanges                                     bool
	}
	occasion struct {
		work
		event ci.TriggerEvent
		ref   string
	}
)

func workOf(r *ci.Run) work {
	w := work{tenant: r.Tenant, repo: r.Source.Repo, directory: r.Directory(), environment: r.Environment, localChanges: r.Source.Dirty}
	if r.Workflow != nil {
		w.name = r.Workflow.Name
	}
	if r.Trigger != nil {
		w.file = r.Trigger.File
	}
	promotion := r.Promotion()
	if promotion != nil {
		w.target = promotion.Service
	}
	return w
}

// Replaced returns the runs that do not count towards the commit's result: a newer run has repeated them for the
// same event and ref, or has superseded them in their concurrency group.
func (c Commit) Replaced() (replaced []ci.RunID) {
	works := map[work]bool{}
	occasions := map[occasion]bool{}
	for _, run := range c.Runs {
		if run.Debug != nil {
			continue
		}
		o := occasion{workOf(run), run.Event(), run.Source.Ref}
		superseded := run.Reason == ci.ReasonSuperseded && works[o.work]
		// A run can trigger one workflow several times, with different parameters.
		repeated := occasions[o] && o.event != ci.OnStep && o.event != ci.OnWorkflow
		if repeated || superseded {
			replaced = append(replaced, run.ID)
		}
		works[o.work] = true
		occasions[o] = true
	}
	return replaced
}
