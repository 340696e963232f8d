package api

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/runs/archive"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// archive archives all finished runs except the newest few.
func (b *fixture) archive(keep int) {
	b.t.Helper()
	k := archive.Keeper{
		Archive: archive.New(b.bucket, "s3://bucket/p/c1", b.seed), Source: b.store, Proposer: b.log, Log: slog.New(slog.DiscardHandler),
		Policy: archive.Policy{Runs: time.Hour, MaxRuns: keep, MaxBytes: 1 << 30, Audit: time.Hour, MaxAudit: 1},
	}
	tasks := lifecycle.NewTasks(b.t.Context())
	tasks.Go("archive", func(ctx context.Context) { _ = k.Run(ctx) })
	for deadline := time.Now().Add(patience); b.store.View().Finished() > keep || len(b.store.View().AuditPiece()) > 0; {
		if time.Now().After(deadline) {
			b.t.Fatalf("%d runs are still here", b.store.View().Finished())
		}
		<-time.After(time.Millisecond)
	}
	_ = tasks.Stop()
}

// failedRun submits a run whose second step fails.
func (b *fixture) failedRun(edit ...func(*pb.SubmitRunRequest)) string {
	b.t.Helper()
	run := b.submit(edit...).GetId()
	at := b.attempt(run, "build")
	b.ship(run, "build", at, 5)
	b.put(logpath.New("s3://bucket/p/c1", ci.DefaultTenant, ci.RunID(run), "build", at.Number, at.Fence).Artifact("out/app"), []byte("app"))
	b.finish(run, "build", at, 0, ci.Artifact{Path: "out/app", Size: 3})
	b.finish(run, "test", b.attempt(run, "test"), 2)
	b.do(&state.SetRun{Run: ci.RunID(run), State: ci.RunFailed, Reason: ci.ReasonExitCode})
	return run
}

// An archived run gives the same responses, to the same callers, as before.
func TestArchivedRunIsShown(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.failedRun()
	before := b.get(run)
	b.archive(0)
	if b.store.View().Run(ci.RunID(run)) != nil {
		t.Fatal("the run is still in the state")
	}
	if got := b.get(run); got.String() != before.String() {
		t.Errorf("it is shown as\n%v\nand was\n%v", got, before)
	}
	log, err := b.runs.ReadLog(t.Context(), &pb.ReadLogRequest{Run: run, Step: "build", WaitSeconds: 5})
	if err != nil || len(log.GetRecords()) != 5 || !log.GetEnd() {
		t.Errorf("log: %v, %v", log, err)
	}
	file, err := b.runs.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Path: "out/app"})
	if err != nil || file.GetUrl() == "" {
		t.Errorf("artifact: %v, %v", file, err)
	}
	why, err := b.runs.ExplainStep(t.Context(), &pb.ExplainStepRequest{Run: run, Step: "test"})
	if err != nil || !strings.Contains(strings.Join(why.GetExplanation(), "\n"), "exit code 2") {
		t.Errorf("explained: %v, %v", why, err)
	}
	audit, err := b.admin.ListAudit(t.Context(), &pb.ListAuditRequest{Run: run})
	if err != nil || len(audit.GetEntries()) != 1 {
		t.Errorf("audit: %v, %v", audit, err)
	}
	shop, _ := b.as("sam", ci.RoleMember, "shop")
	other := run[:25] + "0"
	if other == run {
		other = run[:25] + "1"
	}
	for name, id := range map[string]string{"another tenant's": run, "one character off": other, "a part of the id": run[:20]} {
		runs := b.runs
		if id == run {
			runs = shop
		}
		_, err := runs.GetRun(t.Context(), &pb.GetRunRequest{Run: id})
		wantErr(t, name, err, ci.NotFound, "there is no run")
		_, err = runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: id})
		wantErr(t, name, err, ci.NotFound, "there is no run")
	}
	b.bucket.Down(true)
	_, err = b.runs.GetRun(t.Context(), &pb.GetRunRequest{Run: run})
	wantErr(t, "without the bucket", err, ci.Unavailable, "")
}

// An archived run can be retried, and watchers see the retry.
func TestArchivedRunIsRetried(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	key := func(r *pb.SubmitRunRequest) { r.IdempotencyKey = "once" }
	run := b.failedRun(key)
	b.archive(0)
	if again, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: twoSteps, IdempotencyKey: "once"}); err != nil || !again.GetExisted() || again.GetRun().GetId() != run {
		t.Errorf("submitted again: %v, %v", again, err)
	}
	seen, err := b.runs.GetRun(t.Context(), &pb.GetRunRequest{Run: run})
	if err != nil {
		t.Fatal(err)
	}
	changed := make(chan *pb.WatchRunResponse, 1)
	tasks := lifecycle.NewTasks(t.Context())
	defer func() { _ = tasks.Stop() }()
	tasks.Go("watch", func(ctx context.Context) {
		res, err := b.runs.WatchRun(ctx, &pb.WatchRunRequest{Run: run, Index: seen.GetIndex(), WaitSeconds: 20})
		if err != nil {
			t.Errorf("watching: %v", err)
		}
		changed <- res
	})
	for range 2 { // the second call repeats the first result, although the run was archived again
		res, err := b.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: run, Failed: true, IdempotencyKey: "retry"})
		if err != nil || res.GetRun().GetSteps()[0].GetState() != "passed" {
			t.Fatalf("retry: %v, %v", res, err)
		}
		if b.get(run).GetState() == "running" {
			if !(<-changed).GetChanged() {
				t.Error("who watched it saw no change")
			}
			b.finish(run, "test", b.attempt(run, "test"), 0)
			b.do(&state.SetRun{Run: ci.RunID(run), State: ci.RunPassed})
			b.archive(0)
		}
	}
	if got := b.get(run); got.GetState() != "passed" || got.GetRound() != 2 || len(got.GetSteps()[1].GetAttempts()) != 2 {
		t.Errorf("after the retry: %v", got)
	}
	_, err = b.runs.CancelRun(t.Context(), &pb.CancelRunRequest{Run: run})
	wantErr(t, "cancel", err, ci.Conflict, "it has finished")
}

// Paging treats the runs in the state and in the archive as one list.
func TestArchivedRunsAreListed(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	old := b.submit().GetId() // never finishes, so it stays in the state among archived runs
	all := []string{old}
	for i := range 12 {
		all = append(all, b.failedRun(func(r *pb.SubmitRunRequest) { r.Branch, r.Repo, r.Sha = fmt.Sprint("b", i%3), "/r", someSHA }))
	}
	b.archive(4)
	if _, err := b.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: all[3]}); err != nil { // unarchives it
		t.Fatal(err)
	}
	list := func(req *pb.ListRunsRequest) (got []int) {
		t.Helper()
		for range 20 {
			res, err := b.runs.ListRuns(t.Context(), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, r := range res.GetRuns() {
				for i, id := range all {
					if id == r.GetId() {
						got = append(got, i)
					}
				}
			}
			if req.Before = res.GetNext(); req.Before == "" {
				return got
			}
		}
		t.Fatal("no end")
		return nil
	}
	for _, limit := range []int32{1, 3, 5, 13, 100} {
		for want, req := range map[string]*pb.ListRunsRequest{
			"[12 11 10 9 8 7 6 5 4 3 2 1 0]": {},
			"[12 11 10 9 8 7 6 5 4 2 1]":     {State: "failed"},
			"[3]":                            {State: "running"},
			"[12 9 6 3]":                     {Branch: "b2"},
			"[]":                             {Workflow: "other"},
		} {
			req.Limit = limit
			if got := fmt.Sprint(list(req)); got != want {
				t.Errorf("limit %d: %s, want %s", limit, got, want)
			}
		}
	}
	_, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{Before: old[:8]})
	wantErr(t, "a part of an id", err, ci.Invalid, "full run id")
	b.bucket.Down(true)
	res, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{})
	if err != nil || len(res.GetRuns()) != 4 || res.GetNext() != all[9] {
		t.Errorf("without the bucket: %d runs, next %s, %v", len(res.GetRuns()), res.GetNext(), err)
	}
	_, err = b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{Before: res.GetNext()})
	wantErr(t, "older ones without the bucket", err, ci.Unavailable, "")
}

func TestOldAuditIsListed(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for i := range 2500 {
		b.do(&state.RecordRefusal{Action: "token.use", Principal: fmt.Sprint("p", i), Reason: "r"})
	}
	first := b.submit().GetId()
	b.archive(0)
	if here, gone := b.store.View().AuditEntries(); gone != 2000 {
		t.Fatalf("%d entries are here, %d have left", here, gone)
	}
	entries, before := 0, ""
	for {
		res, err := b.admin.ListAudit(t.Context(), &pb.ListAuditRequest{Limit: 300, Before: before})
		if err != nil {
			t.Fatal(err)
		}
		entries += len(res.GetEntries())
		if before = res.GetNext(); before == "" {
			break
		}
	}
	if here, gone := b.store.View().AuditEntries(); entries != here+int(gone) {
		t.Errorf("%d entries of %d", entries, here+int(gone))
	}
	b.bucket.Down(true)
	res, err := b.admin.ListAudit(t.Context(), &pb.ListAuditRequest{Run: first})
	if err != nil || len(res.GetEntries()) != 1 || res.GetNext() == "" {
		t.Errorf("without the bucket: %v, %v", res, err)
	}
}
