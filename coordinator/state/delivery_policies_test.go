package state

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
)

func queueRepo(id ci.RepoID, dir string) []Op {
	return []Op{&LinkRepo{Repo: ci.Repo{ID: id, Tenant: "default", Forge: "queue", ForgeID: 7, Name: "acme/queue", URL: "https://forge.example/acme/queue.git", Dir: dir}}}
}

func queueForge() []Op {
	key := ci.Sealed{Key: "queue-key", Data: []byte("d")}
	return []Op{
		&PutDataKeys{Keys: []ci.DataKey{{ID: "queue-key", WrappedBy: "wk", Wrapped: []byte("w")}}},
		&PutForge{Forge: ci.Forge{Name: "queue", Kind: "gitea", URL: "https://forge.example", Credential: key, WebhookSecret: key}},
	}
}

// policyOps is an entry of the golden log.
func policyOps() []Op {
	at := time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC)
	return slices.Concat(queueForge(), queueRepo("queue1", ""), []Op{
		&ApplyPolicy{Text: "text", Policy: policy.Policy{
			Name: "p", Applies: policy.Scope{Tiers: []string{"production"}}, Review: &policy.Review{Approvals: 1, AutoMerge: new(true)},
			Promote:    &policy.Promote{Approvals: &policy.Approvals{Count: 1}, Freezes: []policy.Window{{From: at, Recurs: &policy.Recurrence{End: 60}}}},
			BreakGlass: &policy.BreakGlass{Users: []string{"u"}, ReviewWithin: time.Hour},
		}},
		&RemovePolicy{Policy: "p"},
		&PutPull{Link: "queue1", Pull: policy.Pull{Number: 1, Head: "a", Base: "main", State: policy.PullTesting, QueuedAt: at, Test: policy.Test{BaseCommit: "b", Since: at}}},
		&RequestMerge{Link: "queue1", Number: 1, Head: "a", Base: "main", Comment: 1},
	})
}

func TestPolicyVersions(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.must(&CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	apply := func(tenant ci.TenantID, name, text string) *ApplyPolicy {
		return &ApplyPolicy{Policy: policy.Policy{Name: name, Tenant: tenant}, Text: text}
	}
	current := func(tenant ci.TenantID, want string) {
		t.Helper()
		if got := fmt.Sprint(w.s.View().Policies(tenant)); got != want {
			t.Errorf("policies of %s: %s, want %s", tenant, got, want)
		}
	}
	w.must(apply("", "p", "1"))
	w.mustNotChange(apply("", "p", "1"))
	w.must(apply("", "p", "2"))
	w.must(apply("shop", "p", "1"))
	w.fails(apply("absent", "p", "1"), ci.NotFound)
	current("shop", "[cluster policy p v2 tenant policy p v1]")
	current("default", "[cluster policy p v2]")

	w.must(&RemovePolicy{Policy: "p"})
	w.fails(&RemovePolicy{Policy: "p"}, ci.NotFound)
	current("shop", "[tenant policy p v1]")
	for i := range keptPolicyVersions {
		w.must(apply("", "p", fmt.Sprint(i)))
	}
	current("default", "[cluster policy p v23]") // a number is never used twice
	if n := len(w.s.View().PolicyVersions("", "p")); n != keptPolicyVersions {
		t.Errorf("%d versions are stored", n)
	}
	for i := range MaxPolicies - 1 {
		w.must(apply("shop", fmt.Sprint("p", i), ""))
	}
	w.fails(apply("shop", "more", ""), ci.Invalid)
}

func TestPullQueueIsSerialAndAudited(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	for _, op := range slices.Concat(queueForge(), queueRepo("l1", ""), queueRepo("l2", "web")) {
		w.must(op)
	}
	link := w.s.View().Repo("l1")
	put := func(number int, state policy.PullState) *PutPull {
		p := policy.Pull{Number: number, Head: "h", Base: "main", Verdict: policy.Verdict{Policies: []string{"p"}}}
		if old := w.s.View().Pull(link, number); old != nil {
			p = *old
		}
		p.State = state
		return &PutPull{Link: "l1", Pull: p}
	}
	w.must(put(1, policy.PullWaiting))
	stale := put(1, policy.PullQueued)
	w.fails(&RequestMerge{Link: "l2", Number: 1, Head: "older", Base: "main"}, ci.Conflict)
	request := &RequestMerge{Link: "l2", Number: 1, Head: "h", Base: "main", Comment: 5}
	w.must(request)
	w.mustNotChange(request)
	w.fails(stale, ci.Conflict)
	w.must(put(1, policy.PullQueued))
	w.must(put(1, policy.PullTesting))
	w.fails(put(2, policy.PullTesting), ci.Conflict)
	w.must(put(1, policy.PullMerged))
	w.must(put(1, policy.PullMerged))

	var actions []string
	w.s.View().t.audit.scan(func(_ AuditKey, e *ci.AuditEntry) bool {
		if strings.HasPrefix(e.After, "acme/queue#1") {
			actions = append(actions, e.Action)
		}
		return true
	})
	if want := []string{"policy.allow", "merge.request", "merge.queue", "pull_request.merge"}; !slices.Equal(actions, want) {
		t.Errorf("audit: %v, want %v", actions, want)
	}
	w.must(&UnlinkRepo{ID: "l1"})
	if w.s.View().Pull(link, 1) == nil {
		t.Error("the pull request is gone although a link remains")
	}
	w.must(&UnlinkRepo{ID: "l2"})
	if w.s.View().Pull(link, 1) != nil {
		t.Error("the pull request outlives the last link")
	}
}

func mergeControlOps() []Op {
	return []Op{
		&PrioritizeMerge{Link: "queue1", Number: 1, Priority: policy.PriorityHigh},
		&PauseMerges{Link: "queue1", Base: "main", Reason: "freeze"},
	}
}
