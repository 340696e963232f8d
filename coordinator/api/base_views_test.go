package api

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/identity/auth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// callerContext is the context that the interceptor gives a handler.
func callerContext(t testing.TB, name string, tenant ci.TenantID) context.Context {
	return auth.With(t.Context(), auth.Principal{Actor: ci.Actor{Kind: ci.ActorToken, Name: name}, Role: ci.RoleAdmin, Tenant: tenant})
}

// runWithLog returns a run whose step build has finished with these lines.
func (b *fixture) runWithLog(lines ...string) string {
	b.t.Helper()
	run := b.submit().GetId()
	at := b.attempt(run, "build")
	var text []byte
	for i, line := range lines {
		data, partial := strings.CutSuffix(line, `\`)
		text = new(logpath.Writer).Append(text, logpath.Record{Time: time.Unix(int64(i), 0), Stream: logpath.Stdout, Data: []byte(data), Partial: partial})
	}
	enc, err := zstd.NewWriter(nil)
	if err != nil {
		b.t.Fatal(err)
	}
	b.put(b.api.path(b.store.View().Run(ci.RunID(run)), "build", at).Chunk(1), enc.EncodeAll(text, nil))
	b.finish(run, "build", at, 0)
	return run
}

func TestSearchLog(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	lines := []string{"ok", "\x1b[31mEr\x1b[1mror\x1b[0m: a.b", "error: axb", strings.Repeat("é", 999) + " error \xff" + strings.Repeat("x", 999)}
	lines = append(append(lines, slices.Repeat([]string{"filler"}, 2*maxRecords)...), "last error")
	run, logs := b.runWithLog(lines...), logService{b.api}
	// search follows the cursor as a client does.
	search := func(req *pb.SearchLogRequest) (found []int, texts []string) {
		t.Helper()
		req.Run, req.Step = run, "build"
		for {
			res, err := logs.SearchLog(callerContext(t, "ada", ""), req)
			if err != nil {
				t.Fatal(err)
			}
			for _, m := range res.GetMatches() {
				found, texts = append(found, int(m.GetLine())), append(texts, m.GetText())
			}
			if req.Cursor = res.GetCursor(); res.GetDone() {
				return found, texts
			}
		}
	}
	for name, c := range map[string]struct {
		req  *pb.SearchLogRequest
		want []int
	}{
		"any case, across colours": {&pb.SearchLogRequest{Query: "ERROR"}, []int{2, 3, 4, len(lines)}},
		"one match per call":       {&pb.SearchLogRequest{Query: "error", Limit: 1}, []int{2, 3, 4, len(lines)}},
		"case sensitive":           {&pb.SearchLogRequest{Query: "Error", CaseSensitive: true}, []int{2}},
		"literal":                  {&pb.SearchLogRequest{Query: "a.b"}, []int{2}},
		"expression":               {&pb.SearchLogRequest{Query: "^ERROR: a.b$", Regex: true}, []int{2, 3}},
		"from a cursor":            {&pb.SearchLogRequest{Query: "error", Cursor: "4"}, []int{len(lines)}},
		"past the end":             {&pb.SearchLogRequest{Query: "error", Cursor: "999999"}, nil},
		"escape sequences":         {&pb.SearchLogRequest{Query: "31m"}, nil},
	} {
		if got, _ := search(c.req); !slices.Equal(got, c.want) {
			t.Errorf("%s: lines %v, want %v", name, got, c.want)
		}
	}
	if _, texts := search(&pb.SearchLogRequest{Query: "error"}); texts[0] != "Error: a.b" || len(texts[2]) > maxExcerpt || !strings.Contains(texts[2], "é error x") {
		t.Errorf("texts: %q", texts)
	}
	for text, req := range map[string]*pb.SearchLogRequest{"1 to 1024": {}, "missing closing )": {Query: "(", Regex: true}} {
		_, err := logs.SearchLog(callerContext(t, "ada", ""), req)
		wantErr(t, text, err, ci.Invalid, text)
	}
	_, err := logs.SearchLog(callerContext(t, "ada", ""), &pb.SearchLogRequest{Run: run, Step: "test", Query: "x"})
	wantErr(t, "not started", err, ci.NotFound, "has no log")
}

func TestLogDownload(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	lines := append([]string{`<script>\`, "alert(1)"}, slices.Repeat([]string{"x"}, maxRecords)...)
	run, logs := b.runWithLog(lines...), logService{b.api}
	link := func(timestamps bool) string {
		res, err := logs.GetLogDownload(callerContext(t, "ada", ""), &pb.GetLogDownloadRequest{Run: run, Step: "build", Timestamps: timestamps})
		if err != nil {
			t.Fatal(err)
		}
		return res.GetPath()
	}
	get := func(path string) (int, http.Header, string) {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, b.url+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		res, err := b.client.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = res.Body.Close() }()
		body, err := io.ReadAll(res.Body)
		if err != nil {
			t.Fatal(err)
		}
		return res.StatusCode, res.Header, string(body)
	}
	code, h, body := get(link(false))
	if code != http.StatusOK || body != "<script>alert(1)\n"+strings.Repeat("x\n", maxRecords) {
		t.Errorf("got %d with %d bytes: %.40q", code, len(body), body)
	}
	if !strings.HasPrefix(h.Get("Content-Disposition"), "attachment") || !strings.HasPrefix(h.Get("Content-Type"), "text/plain") || h.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("a browser could render the log: %v", h)
	}
	if _, _, body := get(link(true)); !strings.HasPrefix(body, "1970-01-01T00:00:00.000Z <script>alert(1)\n1970-01-01T00:00:02.000Z x\n") {
		t.Errorf("with timestamps: %.90q", body)
	}

	expired := url.Values{"tenant": {"default"}, "run": {run}, "step": {"build"}, "attempt": {"1"}, "expires": {"1"}}
	expired.Set("signature", logs.sign(expired))
	for name, path := range map[string]string{
		"another run":  strings.Replace(link(false), run, b.runWithLog("secret"), 1),
		"no signature": strings.Replace(link(false), "signature=", "x=", 1),
		"expired":      logDownloadPath + "?" + expired.Encode(),
	} {
		if code, _, body := get(path); code != http.StatusNotFound || !strings.Contains(body, "invalid or has expired") {
			t.Errorf("%s: %d %.40q", name, code, body)
		}
	}
}

func TestWorkflowService(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ctx, workflows := callerContext(t, "bob", ""), workflowService{b.api}
	run := b.submit(func(r *pb.SubmitRunRequest) { r.Params, r.Skip = map[string]string{"suite": "full"}, []string{"test"} }).GetId()

	all, err := workflows.GetRunWorkflow(ctx, &pb.GetRunWorkflowRequest{Run: run})
	if err != nil || all.GetParams()[0].GetDefaultValue() != "fast" || len(all.GetParams()[0].GetOptions()) != 2 {
		t.Fatalf("workflow: %v, %v", all, err)
	}
	for _, want := range []string{"name: main\n", "    needs: [build]\n", "    timeout: 10m\n", "    cancel_grace: 10s\n"} {
		if !strings.Contains(all.GetResolved(), want) {
			t.Errorf("the resolved workflow lacks %q:\n%s", want, all.GetResolved())
		}
	}
	if one, err := workflows.GetRunWorkflow(ctx, &pb.GetRunWorkflowRequest{Run: run, Step: "test"}); err != nil || !strings.HasPrefix(one.GetResolved(), "id: test\n") {
		t.Errorf("one step: %v, %v", one, err)
	}

	if res, err := workflows.InspectWorkflow(ctx, &pb.InspectWorkflowRequest{WorkflowYaml: twoSteps}); err != nil || !res.GetValid() || res.GetParams()[0].GetType() != "choice" {
		t.Errorf("a valid file: %v, %v", res, err)
	}
	if res, err := workflows.InspectWorkflow(ctx, &pb.InspectWorkflowRequest{WorkflowYaml: "name: x\nstep: []"}); err != nil || res.GetValid() || len(res.GetProblems()) == 0 {
		t.Errorf("an invalid file: %v, %v", res, err)
	}

	again, err := workflows.RepeatRun(ctx, &pb.RepeatRunRequest{Run: run})
	if err != nil {
		t.Fatal(err)
	}
	if r := b.store.View().Run(ci.RunID(again.GetRun().GetId())); string(r.ID) == run || r.Params["suite"] != "full" || r.CreatedBy.Name != "bob" || len(r.Skip) != 1 {
		t.Errorf("repeated: %+v", r)
	}
	_, err = workflows.RepeatRun(ctx, &pb.RepeatRunRequest{Run: run, Params: map[string]string{"suite": "other"}})
	wantErr(t, "a bad parameter", err, ci.Invalid, "suite")
}

// like creates a run with the workflow of another, bypassing the API.
func (b *fixture) like(run string, edit func(*ci.Run)) ci.RunID {
	r := ci.Run{ID: ci.RunID(id.New()), Tenant: ci.DefaultTenant, WorkflowHash: b.store.View().Run(ci.RunID(run)).WorkflowHash}
	edit(&r)
	b.do(&state.CreateRun{Run: r})
	return r.ID
}

func TestRepeatRunNeverRaisesTrust(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	ctx, workflows, first := callerContext(t, "bob", ""), workflowService{b.api}, b.submit().GetId()
	protected := b.like(first, func(r *ci.Run) { r.Trust = ci.TrustProtected })
	if res, err := workflows.RepeatRun(ctx, &pb.RepeatRunRequest{Run: string(protected)}); err != nil || res.GetRun().GetTrust() != "member" {
		t.Errorf("a protected run: %v, %v", res, err)
	}
	fork := b.like(first, func(r *ci.Run) { r.Trust = ci.TrustUntrusted })
	_, err := workflows.RepeatRun(ctx, &pb.RepeatRunRequest{Run: string(fork)})
	wantErr(t, "an untrusted run", err, ci.Conflict, "untrusted")
}

// result creates a finished run of a workflow on a branch.
func (b *fixture) result(workflow, branch string, exit int) string {
	run := b.submit(func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml = fmt.Sprintf("name: %s\nsteps: [{id: build, executor: process, run: x, timeout: 1m}]", workflow)
		r.Repo, r.Sha, r.Branch = "https://example.com/r.git", someSHA, branch
	}).GetId()
	b.finish(run, "build", b.attempt(run, "build"), exit)
	end := &state.SetRun{Run: ci.RunID(run), State: ci.RunPassed}
	if exit != 0 {
		end.State, end.Reason = ci.RunFailed, ci.ReasonExitCode
	}
	b.do(end)
	return run
}

func TestHomeAndStats(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.result("fixed", "main", 1)
	b.result("fixed", "main", 0)
	b.result("broken", "main", 1)
	b.result("broken", "main", 0)
	b.result("broken", "main", 1)
	latest := b.result("broken", "main", 1)
	b.result("broken", "feature", 0)
	b.submit()
	ctx, dashboard := callerContext(t, "ada", ""), dashboardService{b.api}

	home, err := dashboard.GetHome(ctx, &pb.GetHomeRequest{})
	if err != nil || len(home.GetMine()) != 8 || len(home.GetBroken()) != 1 || home.GetBroken()[0].GetRun().GetId() != latest || home.GetBroken()[0].GetFailures() != 2 {
		t.Errorf("home: %v, %v", home, err)
	}
	if home, err := dashboard.GetHome(callerContext(t, "ada", "shop"), &pb.GetHomeRequest{}); err != nil || len(home.GetMine())+len(home.GetBroken()) > 0 {
		t.Errorf("another tenant's home: %v, %v", home, err)
	}

	// At noon of this time zone, the day cannot change during the test.
	offset := int32(12*60 - time.Now().UTC().Hour()*60)
	stats, err := dashboard.GetRunStats(ctx, &pb.GetRunStatsRequest{Days: 3, Workflow: "broken", Branch: "main", UtcOffsetMinutes: offset})
	if err != nil {
		t.Fatal(err)
	}
	if today := stats.GetDays()[2]; today.GetPassed() != 1 || today.GetFailed() != 3 || stats.GetTotal().GetFailed() != 3 || stats.GetDays()[1].GetFailed() != 0 {
		t.Errorf("stats: %v", stats)
	}
	if !slices.Equal(stats.GetWorkflows(), []string{"main", "broken", "fixed"}) || !slices.Equal(stats.GetBranches(), []string{"feature", "main"}) {
		t.Errorf("suggestions: %v, %v", stats.GetWorkflows(), stats.GetBranches())
	}
	_, err = dashboard.GetRunStats(ctx, &pb.GetRunStatsRequest{Days: 91})
	wantErr(t, "too many days", err, ci.Invalid, "between 1 and 90")
}

func TestRunTallyPercentiles(t *testing.T) {
	t.Parallel()
	var tally runTally
	start := time.Unix(1e9, 0)
	add := func(end ci.RunState, took time.Duration) {
		step := &ci.StepRun{FinishedAt: start.Add(took), Attempts: []*ci.Attempt{{Fence: 1, QueuedAt: start}}}
		tally.add(&ci.Run{State: end, StartedAt: start, FinishedAt: start.Add(time.Hour), Steps: []*ci.StepRun{step}})
	}
	for s := range time.Duration(20) {
		add(ci.RunPassed, (20-s)*time.Second)
	}
	add(ci.RunCanceled, time.Hour)
	if s := tally.stats(start); s.GetMedianSeconds() != 10.5 || s.GetP95Seconds() != 19 || s.GetPassed() != 20 || s.GetOther() != 1 {
		t.Errorf("got %v", s)
	}
}

func TestListQueue(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.why.why["at-once"] = ci.WaitReason{Code: ci.WaitNoAgent, Message: "no agent has the tag gpu"}
	queued := func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml = strings.Replace(twoSteps, "id: build", "id: at-once", 1)
	}
	first := b.submit(queued).GetId()
	b.submit(queued)
	res, err := dashboardService{b.api}.ListQueue(callerContext(t, "ada", ""), &pb.ListQueueRequest{Limit: 1})
	if err != nil || res.GetTotal() != 2 || res.GetReasons()["no_agent_matches"] != 2 || len(res.GetSteps()) != 1 ||
		res.GetSteps()[0].GetRun() != first || res.GetSteps()[0].GetReason().GetMessage() != "no agent has the tag gpu" {
		t.Errorf("queue: %v, %v", res, err)
	}
	if res, err := (dashboardService{b.api}).ListQueue(callerContext(t, "sue", "shop"), &pb.ListQueueRequest{}); err != nil || res.GetTotal() != 0 {
		t.Errorf("another tenant's queue: %v, %v", res, err)
	}
}

func TestListRunsWithoutTheArchive(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	old := b.failedRun()
	b.archive(0)
	bob, _ := b.as("bob", ci.RoleMember, "")
	if _, err := bob.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: twoSteps}); err != nil {
		t.Fatal(err)
	}
	if res, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{CreatedBy: "ada", SkipArchive: true}); err != nil || len(res.GetRuns()) != 0 || !res.GetArchiveSkipped() {
		t.Errorf("without the archive: %v, %v", res, err)
	}
	if res, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{CreatedBy: "ada"}); err != nil || len(res.GetRuns()) != 1 || res.GetRuns()[0].GetId() != old {
		t.Errorf("with the archive: %v, %v", res, err)
	}
}

func TestAuditFilters(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	bob, _ := b.as("bob", ci.RoleMember, "")
	if _, err := bob.CancelRun(t.Context(), &pb.CancelRunRequest{Run: run}); err != nil {
		t.Fatal(err)
	}
	future := timestamppb.New(time.Now().Add(time.Hour))
	for _, c := range []struct {
		req  *pb.ListAuditRequest
		want string
	}{
		{&pb.ListAuditRequest{Action: "run"}, "run.cancel run.create"},
		{&pb.ListAuditRequest{Action: "run.create"}, "run.create"},
		{&pb.ListAuditRequest{Action: "ru"}, ""},
		{&pb.ListAuditRequest{Action: "run", Actor: "BO"}, "run.cancel"},
		{&pb.ListAuditRequest{Action: "run", Tenant: "shop"}, ""},
		{&pb.ListAuditRequest{Action: "run", Since: future}, ""},
		{&pb.ListAuditRequest{Action: "run", Until: future, Tenant: "default"}, "run.cancel run.create"},
	} {
		res, err := b.admin.ListAudit(t.Context(), c.req)
		var got []string
		for _, e := range res.GetEntries() {
			got = append(got, e.GetAction())
		}
		if err != nil || strings.Join(got, " ") != c.want {
			t.Errorf("%v: got %v, %v, want %s", c.req, got, err, c.want)
		}
	}
}
