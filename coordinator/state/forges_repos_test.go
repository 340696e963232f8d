package state

import (
	"bytes"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
)

// repoOps holds every op of forges and linked repositories, with every field set.
func repoOps() []Op {
	at, sealed := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC), ci.Sealed{Key: "dk", Data: []byte("d")}
	check := ci.Check{Name: "c", File: "f", State: ci.CheckInvalid, Run: "01run", Message: "m", Problems: []ci.FileProblem{{Line: 1, Column: 2, Message: "m"}}}
	schedule := ci.RepoSchedule{File: "f", Name: "n", Cron: "@daily", Timezone: "UTC", Last: at}
	delivery := ci.Delivery{
		Repo: "r1", Seq: 1, ID: "d", Kind: ci.DeliveryRef, Event: "push", Sender: "ann", At: at, Ref: "refs/heads/main", Commit: "c",
		PullRequest: 1, Comment: 2, Check: "c", Run: "01run", File: "f", Depth: 1, Done: true, Outcome: []string{"o"}, Runs: []ci.RunID{"01run"},
	}
	return []Op{
		&PutForge{NewWebhookSecret: true, Forge: ci.Forge{
			Name: "hub", Kind: "github", URL: "https://hub.example", CACert: "pem", AppID: 1, Account: "bot", Credential: sealed, WebhookSecret: sealed,
		}},
		&LinkRepo{Repo: ci.Repo{
			ID: "r1", Tenant: "default", Forge: "hub", Name: "a/b", ForgeID: 1, URL: "https://hub.example/a/b.git", WebURL: "https://hub.example/a/b",
			Dir: "d", DefaultBranch: "main", Protected: []string{"refs/tags/*"}, Upstreams: []ci.TenantID{"shop"}, Poll: time.Minute, Webhook: "https://ci.example",
		}},
		&RefreshRepo{ID: "r1", RepoName: "a/c", URL: "https://hub.example/a/c.git", WebURL: "https://hub.example/a/c", DefaultBranch: "trunk"},
		&SetWebhook{ID: "r1", URL: "https://ci2.example"},
		&SetRepoError{ID: "r1", Report: true, Text: "e"},
		&AddDelivery{Delivery: delivery},
		&AdvanceRepo{
			ID: "r1", Statuses: []ci.Check{check}, Delivery: &delivery, Fired: &schedule, Comment: 2, CommentsSince: at, Ready: true,
			Heads: []ci.Head{{Ref: ci.PullRef(1), Commit: "c", Generation: 1, Checks: []ci.Check{check}, Pull: &ci.PullHead{
				Number: 1, HeadBranch: "h", BaseBranch: "b", Actions: []string{ci.ActionOpened}, Fork: true, Draft: true,
				ApprovedBy: "ann", LastComment: 1, Commented: true, Replies: []string{"r"},
			}}},
			Automation: &Automation{Schedules: []ci.RepoSchedule{schedule}, Listeners: []ci.RepoListener{
				{File: "f", On: ci.WorkflowTrigger{Tenant: "shop", Workflow: "w", States: []ci.RunState{ci.RunPassed}}},
			}},
		},
		&ReportSent{Key: "k", Version: 1},
		&UnlinkRepo{ID: "r1"},
		&RemoveForge{Forge: "hub"},
	}
}

func (w *world) link(id ci.RepoID, tenant ci.TenantID) {
	w.t.Helper()
	w.must(&PutForge{Forge: ci.Forge{Name: "hub"}})
	w.must(&LinkRepo{Repo: ci.Repo{ID: id, Tenant: tenant, Forge: "hub", Name: "a/" + string(id), URL: "https://hub.example/a/" + string(id) + ".git"}})
}

func TestLinksSurviveSnapshotsAndUnlinkLeavesNothing(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, op := range repoOps() {
		if _, ok := op.(*UnlinkRepo); ok {
			var snapshot bytes.Buffer
			restored := New()
			if err := errors.Join(w.s.Snapshot().Persist(&snapshot), restored.Restore(&snapshot)); err != nil {
				t.Fatal(err)
			}
			for _, rows := range []func(*View) any{
				func(v *View) any { return v.Forges() }, func(v *View) any { return v.ReposNamed("hub", "a/c") }, func(v *View) any { return v.Heads("r1") },
				func(v *View) any { return v.Deliveries("r1") }, func(v *View) any { return v.Reports("r1") },
			} {
				if diff := cmp.Diff(rows(w.s.View()), rows(restored.View())); diff != "" {
					t.Errorf("a snapshot changes rows:\n%s", diff)
				}
			}
			w.fails(&RemoveForge{Forge: "hub"}, ci.Conflict)
			if v := w.s.View(); len(v.Heads("r1")) != 1 || len(v.Deliveries("r1")) != 1 || len(v.Reports("r1")) != 2 {
				t.Fatalf("before the unlink: %v, %v, %v", v.Heads("r1"), v.Deliveries("r1"), v.Reports("r1"))
			}
		}
		w.must(op)
	}
	if v := w.s.View().t; v.forges.len()+v.repos.len()+v.heads.len()+v.deliveries.len()+v.reports.len() != 0 {
		t.Error("rows remain")
	}
}

func TestDeliveriesAreBounded(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.link("r1", "default")
	add := func(n int) (cmds []Command) {
		for i := range n {
			cmds = append(cmds, Command{Op: &AddDelivery{Delivery: ci.Delivery{Repo: "r1", ID: fmt.Sprint(i)}}})
		}
		return cmds
	}
	w.apply(add(10)...) // duplicates of those below
	errs := w.apply(add(MaxPendingDeliveries + 1)...)
	pending := w.s.View().PendingDeliveries("r1")
	if len(pending) != MaxPendingDeliveries || errs[len(errs)-2] != nil || ci.KindOf(errs[len(errs)-1]) != ci.Exhausted {
		t.Fatalf("%d pending, last errors %v", len(pending), errs[len(errs)-2:])
	}
	var finish []Command
	for _, d := range pending {
		finish = append(finish, Command{Op: &AdvanceRepo{ID: "r1", Delivery: d}})
	}
	w.apply(finish...)
	if kept := w.s.View().Deliveries("r1"); len(kept) != MaxKeptDeliveries || kept[len(kept)-1].Seq != pending[len(pending)-1].Seq || w.s.View().HasPendingDelivery("r1") {
		t.Errorf("%d deliveries are kept", len(kept))
	}
}

func TestHeadsAndReportsExpire(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.link("r1", "default")
	heads := []ci.Head{{Ref: "refs/heads/main", Commit: "c"}, {Ref: "refs/heads/deleted"}}
	w.must(&AdvanceRepo{ID: "r1", Heads: heads, Statuses: []ci.Check{{Name: "c"}}})
	w.fails(&AdvanceRepo{ID: "r1", Heads: heads}, ci.Conflict) // as a deposed leader would
	report := w.s.View().Reports("r1")[0]
	w.must(&ReportSent{Key: report.Key(), Version: report.Version - 1})
	if !w.s.View().HasReport("r1") {
		t.Error("sending an older version removed the report")
	}
	w.now += endedHeadLife
	w.must(&Tick{})
	if v := w.s.View(); len(v.Heads("r1")) != 1 || v.Heads("r1")[0].Commit != "c" || v.HasReport("r1") {
		t.Errorf("after a week: %v, %v", v.Heads("r1"), v.Reports("r1"))
	}
}

func TestForgeCredentialsStayWithTheLinkingTenant(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.link("r1", "default")
	for _, c := range []struct {
		tenant ci.TenantID
		url    string
		want   bool
	}{
		{"default", "https://hub.example/a/r1", true},
		{"other", "https://hub.example/a/r1.git", false},
		{"default", "https://hub.example/a/r10.git", false},
		{"default", "https://hub.example/a/r1/../r2.git", false},
		{"default", "http://hub.example/a/r1.git", false},
	} {
		run := &ci.Run{Tenant: c.tenant, Source: ci.Source{Repo: c.url}, Trigger: &ci.Trigger{Repo: "r1"}}
		if got := w.s.View().NeedsGitCredentials(run, &ci.Step{}); got != c.want {
			t.Errorf("tenant %s, %s: %v", c.tenant, c.url, got)
		}
	}
}
