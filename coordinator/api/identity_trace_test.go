package api

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (b *fixture) trace(user, request string) (*pb.TraceCommitResponse, []string) {
	b.t.Helper()
	var res pb.TraceCommitResponse
	if _, body := b.post("/slipway.v1.AuditService/TraceCommit", "secret-"+user, request); protojson.Unmarshal([]byte(body), &res) != nil {
		b.t.Fatalf("%s: %s", request, body)
	}
	var lines []string
	for _, e := range res.GetEvents() {
		lines = append(lines, fmt.Sprintf("%s %s %.4s", e.GetKind(), e.GetAction(), e.GetSha()))
	}
	return &res, lines
}

// archiveAudit fills the log until its first entries are archived, together with all runs.
func (b *fixture) archiveAudit() {
	for range 1000 {
		b.do(&state.RecordRefusal{Action: "filler"})
	}
	b.archive(0)
}

func TestTraceOutlivesArchiving(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.reported(`<failure/>`)
	b.failedRun(func(r *pb.SubmitRunRequest) { r.Repo, r.Sha = "https://git.example/a", "abab"+strings.Repeat("0", 36) })
	request := `{"sha":"ABABAB"}`
	before, lines := b.trace("ada", request)
	slices.Sort(lines)
	if want := []string{"run run.create abab", "run run.finish abab", "tests step.tests abab"}; !slices.Equal(lines, want) || before.GetSha() != someSHA {
		t.Errorf("got %v of %s, want %v", lines, before.GetSha(), want)
	}
	b.archiveAudit()
	if after, _ := b.trace("ada", request); after.String() != before.String() {
		t.Errorf("the trace is\n%v\nand was\n%v", after, before)
	}
	b.answer("ada", "AuditService/TraceCommit", request, "1 passed, 1 failed (racy), 0 skipped", "main failed (unit)")
	b.answer("ada", "AuditService/TraceCommit", `{"sha":"abab"}`, "matches several commits")
	b.answer("ada", "AuditService/TraceCommit", `{"sha":"HEAD"}`, "not a commit ID")
	b.as("sue", ci.RoleAdmin, "shop")
	if res, lines := b.trace("sue", `{"sha":"abab"}`); len(lines) > 0 || res.GetSha() != "" {
		t.Errorf("another tenant sees %v", res)
	}
	b.bucket.Down(true)
	if res, _ := b.trace("ada", request); res.GetIncompleteBefore() == nil || len(res.GetWarnings()) == 0 {
		t.Errorf("without the bucket, the trace looks complete: %v", res)
	}
}

// oldEntries is an archive with these audit entries, oldest first.
type oldEntries struct {
	Archive
	entries []*ci.AuditEntry
}

func (o oldEntries) AuditDesc(_ context.Context, _ uint64, _ state.AuditKey, fn func(state.AuditKey, *ci.AuditEntry) bool) (state.AuditKey, error) {
	for i, e := range slices.Backward(o.entries) {
		if !fn(state.AuditKey{Index: 1, N: i}, e) {
			break
		}
	}
	return state.AuditKey{}, nil
}

func (b *fixture) withOldEntries(entries []*ci.AuditEntry) {
	for i, e := range entries {
		e.At, e.Tenant = time.Date(2020, 1, 1, 0, 0, i, 0, time.UTC), ci.DefaultTenant
	}
	b.archiveAudit()
	b.api.cfg.Archive = oldEntries{b.api.cfg.Archive, entries}
}

func TestTraceFollowsMergesAndMentions(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	head, merged, next := strings.Repeat("a", 40), strings.Repeat("b", 40), strings.Repeat("c", 40)
	b.withOldEntries([]*ci.AuditEntry{
		{Action: "sandbox.create", SHA: head},
		{Action: "pull_request.merge", SHA: merged, Before: "#7 at " + head},
		{Action: "release.create", SHA: merged},
		{Action: "policy.deny", SHA: merged},
		{Action: "promotion.approve", SHA: merged},
		{Action: "deployment.succeed", SHA: merged},
		{Action: "deployment.fail", SHA: next, Reason: "image sha256:" + strings.Repeat("0b", 20) + strings.Repeat("b", 24)},
		{Action: "deployment.rollback", SHA: next, After: "back to " + merged},
	})
	want := []string{
		"sandbox sandbox.create aaaa", "merge pull_request.merge bbbb", "release release.create bbbb", "policy policy.deny bbbb",
		"approval promotion.approve bbbb", "deployment deployment.succeed bbbb", "rollback deployment.rollback cccc",
	}
	for sha, other := range map[string]string{head: merged, merged: head} {
		if res, got := b.trace("ada", `{"sha":"`+sha[:7]+`"}`); !slices.Equal(got, want) || res.GetSha() != sha || !slices.Equal(res.GetLinked(), []string{other}) {
			t.Errorf("%s: got %q, linked with %v", sha, got, res.GetLinked())
		}
	}
}

func TestLongTraceContinues(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	var entries []*ci.AuditEntry
	for range maxTraceEntries + 5 {
		entries = append(entries, &ci.AuditEntry{Action: "policy.deny", SHA: someSHA})
	}
	b.withOldEntries(entries)
	first, newer := b.trace("ada", `{"sha":"abab"}`)
	second, older := b.trace("ada", fmt.Sprintf(`{"sha":"abab","until":%q}`, first.GetIncompleteBefore().AsTime().Format(time.RFC3339Nano)))
	if len(newer) != maxTraceEntries || len(older) != 5 || second.GetIncompleteBefore() != nil {
		t.Errorf("got %d and %d events", len(newer), len(older))
	}
}

func TestTraceHasTheDeploymentOfALaterRelease(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	commit, later := strings.Repeat("a", 40), strings.Repeat("b", 40)
	const promotion = "api r2 to prod, promotion p-1: "
	user := func(name string) ci.Actor { return ci.Actor{Kind: ci.ActorUser, Name: name} }
	b.withOldEntries([]*ci.AuditEntry{
		{Action: "policy.allow", SHA: commit, After: "acme/api#7 may merge into main", Reason: "review: 2 of 1 approving reviews (ann, eve)"},
		{Action: "release.create", SHA: later},
		{Action: "promotion.approve", SHA: later, Actor: user("eve"), After: promotion + "revision 1 approved by eve"},
		{Action: "promotion.void_approval", SHA: later, After: promotion + "the approval of eve is void"},
		{Action: "promotion.approve", SHA: later, Actor: user("bob"), After: promotion + "revision 2 approved by bob"},
		{Action: "policy.allow", SHA: later, After: promotion + "the gates are open", Reason: "no gate; ships " + later + " " + commit},
		{Action: "deployment.succeed", SHA: later, After: "api r2 in prod, deployment 2: succeeded"},
		{Action: "deployment.succeed", SHA: later, After: "other r2 in prod, deployment 2: succeeded"},
	})
	res, got := b.trace("ada", `{"sha":"aaaaaaa"}`)
	want := []string{
		"policy policy.allow aaaa", "approval promotion.approve bbbb", "deployment promotion.void_approval bbbb",
		"approval promotion.approve bbbb", "policy policy.allow bbbb", "deployment deployment.succeed bbbb",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	if !slices.Equal(res.GetReviewers(), []string{"ann", "eve"}) || len(res.GetDeployments()) != 1 {
		t.Fatalf("reviewers %q and deployments %v", res.GetReviewers(), res.GetDeployments())
	}
	if d := res.GetDeployments()[0]; d.GetEnvironment() != "prod" || !slices.Equal(d.GetApprovers(), []string{"bob"}) {
		t.Errorf("the deployment is %v", d)
	}
}

func TestARollbackErasesNoApproval(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.withOldEntries([]*ci.AuditEntry{
		{Action: "promotion.approve", SHA: someSHA, Actor: ci.Actor{Kind: ci.ActorUser, Name: "bob"}, After: "api r2 to prod, promotion p-1: approved by bob"},
		{Action: "policy.allow", SHA: someSHA, After: "api r2 to prod, promotion p-1: the gates are open"},
		{Action: "policy.allow", SHA: someSHA, After: "api r2 to prod, promotion p-3: the gates are open"},
	})
	res, _ := b.trace("ada", `{"sha":"`+someSHA+`"}`)
	if len(res.GetDeployments()) != 1 || !slices.Equal(res.GetDeployments()[0].GetApprovers(), []string{"bob"}) {
		t.Errorf("the deployments are %v", res.GetDeployments())
	}
}

func TestTraceOfACommitThatOnlyAPromotionLists(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.RaiseLevel{Level: state.Level})
	b.hostShop()
	middle := strings.Repeat("c", 40)
	verified := policy.Condition{Gate: policy.GateUpstream, Met: true, Why: "verified in dev"}
	decision := promotion.Decision{
		Verdict: policy.Verdict{Conditions: []policy.Condition{verified, verified}},
		Changes: promotion.Changes{Commits: []promotion.Commit{{SHA: middle, Subject: "Round prices down", Author: "Ada"}}},
	}
	key := service.Key{Environment: "beta", Service: "shop-api"}
	b.do(&state.RequestPromotion{Request: promotion.Request{ID: "p-1", Key: key, Via: promotion.ViaPromote, Release: "rel"}, Decision: decision})
	v := b.store.View()
	p := v.Promotion("p-1")
	b.do(&state.AdvancePromotion{ID: p.ID, From: p.State, Version: p.Version, Command: "c", To: promotion.Deploying, Decision: &decision, Inputs: v.GateInputs(p)})

	res, _ := b.trace("ada", `{"sha":"`+middle+`"}`)
	if res.GetChange().GetSubject() != "Round prices down" || res.GetChange().GetAuthor() != "Ada" {
		t.Errorf("the commit is %v", res.GetChange())
	}
	if strings.Count(res.String(), verified.Why) != 1 {
		t.Errorf("the trace does not give the reason once: %v", res)
	}
	b.as("sam", ci.RoleAdmin, ci.DefaultTenant)
	foreign, _ := b.trace("sam", `{"sha":"`+middle+`"}`)
	if foreign.GetChange() != nil {
		t.Errorf("another tenant sees %v", foreign.GetChange())
	}
}
