package api

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func TestSubmit(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit(func(r *pb.SubmitRunRequest) {
		r.Repo, r.Sha, r.Ref, r.Branch = "https://host/shop.git", strings.ToUpper(someSHA), "refs/heads/main", "main"
		r.Params = map[string]string{"suite": "full"}
		r.Skip = []string{"test"}
	})
	if run.GetState() != "queued" || run.GetWorkflow() != "main" || run.GetDescription() != "two steps" || run.GetTenant() != "default" ||
		run.GetSha() != someSHA || run.GetBranch() != "main" || run.GetParams()["suite"] != "full" || run.GetCreatedBy() != "token:ada" {
		t.Errorf("run: %v", run)
	}
	if s := run.GetSteps(); len(s) != 2 || s[0].GetState() != "pending" || s[0].GetWaitReason() == nil ||
		s[1].GetState() != "skipped" || s[1].GetWaitReason() != nil || s[1].GetNeeds()[0] != "build" {
		t.Errorf("steps: %v", s)
	}
	again := b.submit()
	if again.GetId() == run.GetId() {
		t.Error("two submits without a key are one run")
	}
	if n := b.log.Count("workflow.put"); n != 1 {
		t.Errorf("the workflow was stored %d times", n)
	}
	if again.GetParams()["suite"] != "fast" {
		t.Errorf("no default: %v", again.GetParams())
	}
}

func TestSubmitWithKey(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	req := &pb.SubmitRunRequest{WorkflowYaml: twoSteps, IdempotencyKey: "k1"}
	first, err := b.runs.SubmitRun(t.Context(), req)
	if err != nil || first.GetExisted() {
		t.Fatalf("first: %v, %v", first, err)
	}
	second, err := b.runs.SubmitRun(t.Context(), req)
	if err != nil || !second.GetExisted() || second.GetRun().GetId() != first.GetRun().GetId() {
		t.Errorf("second: %v, %v", second, err)
	}
	// Idempotency keys are scoped to a tenant.
	req.Tenant = "shop"
	third, err := b.runs.SubmitRun(t.Context(), req)
	if err != nil || third.GetExisted() {
		t.Errorf("another tenant: %v, %v", third, err)
	}
	_, err = b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: twoSteps, IdempotencyKey: strings.Repeat("k", 300)})
	wantErr(t, "long key", err, ci.Invalid, "300 bytes")
}

// A step without dependencies is queued with the run, and only once if the call is repeated.
func TestSubmitQueuesWhatIsFirst(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for range 2 {
		run := b.submit(func(r *pb.SubmitRunRequest) {
			r.WorkflowYaml, r.IdempotencyKey = "name: w\nsteps: [{id: at-once, executor: process, run: make, timeout: 1m}]\n", "k"
		})
		if a := run.GetSteps()[0].GetAttempts(); len(a) != 1 || a[0].GetState() != "queued" {
			t.Errorf("attempts of a new run: %v", a)
		}
	}
}

func TestSubmitRefusals(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	for name, c := range map[string]struct {
		edit func(*pb.SubmitRunRequest)
		kind ci.Kind
		text string
	}{
		"empty":            {func(r *pb.SubmitRunRequest) { r.WorkflowYaml = " \n" }, ci.Invalid, "is empty"},
		"too large":        {func(r *pb.SubmitRunRequest) { r.WorkflowYaml = strings.Repeat("#\n", 1<<20) }, ci.Invalid, "the limit is 1048576"},
		"no dispatch":      {func(r *pb.SubmitRunRequest) { r.WorkflowYaml += "on: { dispatch: false }\n" }, ci.Conflict, "on.dispatch: false"},
		"not yet":          {func(r *pb.SubmitRunRequest) { r.WorkflowYaml += "concurrency: { group: 'org:x' }\n" }, ci.Unsupported, "available yet"},
		"bad parameter":    {func(r *pb.SubmitRunRequest) { r.Params = map[string]string{"suite": "slow"} }, ci.Invalid, "suite"},
		"no such param":    {func(r *pb.SubmitRunRequest) { r.Params = map[string]string{"suit": "fast"} }, ci.Invalid, "suite"},
		"no such step":     {func(r *pb.SubmitRunRequest) { r.Only = []string{"biuld"} }, ci.Invalid, "build"},
		"short sha":        {func(r *pb.SubmitRunRequest) { r.Repo, r.Sha = "/r", "abc123" }, ci.Invalid, "full commit id"},
		"no sha":           {func(r *pb.SubmitRunRequest) { r.Repo = "/r" }, ci.Invalid, "needs the full commit id"},
		"no repo":          {func(r *pb.SubmitRunRequest) { r.Sha = someSHA }, ci.Invalid, "needs the repository"},
		"option as repo":   {func(r *pb.SubmitRunRequest) { r.Repo, r.Sha = "--upload-pack=x", someSHA }, ci.Invalid, "is not a valid repo"},
		"program as repo":  {func(r *pb.SubmitRunRequest) { r.Repo, r.Sha = "ext::sh -c x", someSHA }, ci.Invalid, "names a program"},
		"newline in ref":   {func(r *pb.SubmitRunRequest) { r.Ref = "refs/heads/a\nb" }, ci.Invalid, "is not a valid ref"},
		"short ref":        {func(r *pb.SubmitRunRequest) { r.Ref = "main" }, ci.Invalid, "not a full ref"},
		"long branch":      {func(r *pb.SubmitRunRequest) { r.Branch = strings.Repeat("b", 2000) }, ci.Invalid, "2000 bytes"},
		"odd archive":      {func(r *pb.SubmitRunRequest) { r.Archive = "xyz" }, ci.Invalid, "not the sha256"},
		"unknown archive":  {func(r *pb.SubmitRunRequest) { r.Archive = someSum }, ci.NotFound, "was not uploaded"},
		"unknown tenant":   {func(r *pb.SubmitRunRequest) { r.Tenant = "nobody" }, ci.NotFound, "no tenant"},
		"without a grant":  {func(r *pb.SubmitRunRequest) { r.Tenant, r.WorkflowYaml = "shop", raw }, ci.Forbidden, "docker_raw"},
		"more than queues": {func(r *pb.SubmitRunRequest) { r.Tenant, r.WorkflowYaml = "shop", fourSteps }, ci.Exhausted, "queue of tenant shop is too small"},
	} {
		req := &pb.SubmitRunRequest{WorkflowYaml: twoSteps, File: "main.yaml"}
		c.edit(req)
		_, err := b.runs.SubmitRun(t.Context(), req)
		wantErr(t, name, err, c.kind, c.text)
	}
	if n := b.store.View().Runs(); n != 0 {
		t.Errorf("%d runs were made all the same", n)
	}
	if run := b.submit(func(r *pb.SubmitRunRequest) { r.WorkflowYaml = raw }); run.GetState() != "queued" {
		t.Errorf("with the grant: %v", run)
	}
}

const raw = `
defaults: { timeout: 10m }
steps:
  - id: image
    image: docker:27
    docker: raw
    run: docker build .
`

const fourSteps = `
defaults: { executor: process, timeout: 10m }
steps: [{ id: a, run: a }, { id: b, run: b }, { id: c, run: c }, { id: d, run: d }]
`

func TestProblemsTravel(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	_, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{
		File: "ci.yaml", WorkflowYaml: "steps:\n  - id: a\n    rn: x\n    executor: process\n  - id: a\n    run: y\n    executor: process\n",
	})
	wantErr(t, "two faults", err, ci.Invalid, "ci.yaml:3:5")
	got := wire.Problems(err)
	if len(got) < 2 || got[0].GetFile() != "ci.yaml" || got[0].GetLine() == 0 || got[0].GetColumn() == 0 || got[0].GetMessage() == "" || !strings.Contains(got[0].GetExcerpt(), "^") {
		t.Errorf("problems: %v", got)
	}
	// However many problems there are, the message fits into a header.
	var many strings.Builder
	many.WriteString("steps:\n")
	for range 300 {
		many.WriteString("  - unknown_key_" + strings.Repeat("x", 50) + ": y\n")
	}
	_, err = b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: many.String()})
	wantErr(t, "many faults", err, ci.Invalid, "more")
	if n := len(err.Error()); n > maxText+200 {
		t.Errorf("the message has %d bytes", n)
	}
	if n := len(wire.Problems(err)); n < 100 {
		t.Errorf("%d problems", n)
	}
}

func TestWarningsTravel(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	res, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: "steps: [{ id: a, run: x, executor: process, if: '1 == 1' }]"})
	if err != nil {
		t.Fatal(err)
	}
	if w := res.GetWarnings(); len(w) == 0 || w[0].GetSeverity() != "warning" {
		t.Errorf("warnings: %v", w)
	}
}

func TestUploads(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	sum := fmt.Sprintf("%x", sha256.Sum256([]byte("12345")))
	res, err := b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: sum, Size: 5})
	if err != nil || res.GetExists() || !strings.Contains(res.GetUrl(), "p/c1/t/default/src/"+sum+".tar.zst") {
		t.Fatalf("got %v, %v", res, err)
	}
	b.put("p/c1/t/default/src/"+sum+".tar.zst", []byte("54321"))
	res, err = b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: sum, Size: 5})
	if err != nil || res.GetExists() || res.GetUrl() == "" {
		t.Errorf("after other bytes of the same size: %v, %v", res, err)
	}
	b.put("p/c1/t/default/src/"+sum+".tar.zst", []byte("12345"))
	res, err = b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: sum, Size: 5})
	if d := cmp.Diff(true, res.GetExists()); err != nil || d != "" {
		t.Errorf("second time: %v, %v", res, err)
	}
	if run := b.submit(func(r *pb.SubmitRunRequest) { r.Archive, r.Dirty, r.Repo, r.Sha = sum, true, "/r", someSHA }); !run.GetDirty() {
		t.Errorf("run: %v", run)
	}
	_, err = b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: "abc", Size: 5})
	wantErr(t, "odd sum", err, ci.Invalid, "no")
	_, err = b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: sum, Size: 1e15})
	wantErr(t, "too large", err, ci.Invalid, "the limit is")
	b.bucket.Down(true)
	_, err = b.runs.CreateUpload(t.Context(), &pb.CreateUploadRequest{Sha256: sum, Size: 5})
	wantErr(t, "bucket down", err, ci.Unavailable, "")
}

// A path on the build hosts may be another tenant's mirror; a caller with access to all tenants may name one, as
// `slipway dev` does.
func TestRepositoriesOfTheHost(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	shop, _ := b.as("sue", ci.RoleAdmin, "shop")
	for repo, path := range map[string]bool{
		"/var/lib/slipway/agent/mirrors/x.git": true, "file:///srv/x.git": true, "../x": true, "x": true, "a/b:c": true,
		"https://host/x.git": false, "git@host:x.git": false, "ssh://host/x.git": false,
	} {
		req := &pb.SubmitRunRequest{WorkflowYaml: twoSteps, Repo: repo, Sha: someSHA, Only: []string{"build"}}
		_, err := shop.SubmitRun(t.Context(), req)
		if refused := ci.KindOf(err) == ci.Forbidden; refused != path {
			t.Errorf("%s: %v", repo, err)
		}
		if _, err := b.runs.SubmitRun(t.Context(), req); err != nil {
			t.Errorf("%s for all tenants: %v", repo, err)
		}
	}
	_, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: twoSteps, Repo: "ext::sh -c x", Sha: someSHA})
	wantErr(t, "a program", err, ci.Invalid, "names a program")
}

// The name of the file appears in each of its problems.
func TestNameOfTheFileIsBounded(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	_, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{File: strings.Repeat("x", 1<<20), WorkflowYaml: strings.Repeat("x: 1\n", 200)})
	wantErr(t, "long name", err, ci.Invalid, "1048576 bytes")
}

// A submission to a full queue gets Retry-After and changes nothing.
func TestFullQueue(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	runs := slipwayv1connect.NewRunServiceClient(b.client, b.url, connect.WithInterceptors(bearer("secret-ada")))
	req := &pb.SubmitRunRequest{WorkflowYaml: twoSteps, Tenant: "shop", IdempotencyKey: "k1"}
	if _, err := runs.SubmitRun(t.Context(), req); err != nil {
		t.Fatal(err)
	}
	stored := b.log.Count("workflow.put")
	_, err := runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{WorkflowYaml: strings.Replace(twoSteps, "make", "make all", 1), Tenant: "shop"})
	if wire.RetryAfter(err) == 0 || !strings.Contains(err.Error(), "is full") || b.log.Count("workflow.put") != stored {
		t.Errorf("%d workflows more: %v", b.log.Count("workflow.put")-stored, err)
	}
	if res, err := runs.SubmitRun(t.Context(), req); err != nil || !res.GetExisted() {
		t.Errorf("a repeat: %v, %v", res, err)
	}
}

// A file that is not parsed again gives the same run, and a change to its name or text is noticed.
func TestSubmitOfAnUnchangedFile(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const text = "steps: [{id: a, executor: process, run: make}]\n"
	submit := func(file, text, key string) *pb.SubmitRunResponse {
		t.Helper()
		res, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{File: file, WorkflowYaml: text, IdempotencyKey: key})
		if err != nil {
			t.Fatal(err)
		}
		return res
	}
	first, again := submit("one.yaml", text, "k"), submit("one.yaml", text, "")
	if again.GetRun().GetWorkflow() != "one" || len(again.GetWarnings()) != len(first.GetWarnings()) || b.log.Count("workflow.put") != 1 {
		t.Errorf("first %v, again %v", first, again)
	}
	// The key returns the run of one.yaml, which must not be taken for that of two.yaml.
	_, _ = b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{File: "two.yaml", WorkflowYaml: text, IdempotencyKey: "k"})
	for range 2 {
		if name := submit("two.yaml", text, "").GetRun().GetWorkflow(); name != "two" {
			t.Errorf("two.yaml ran as %s", name)
		}
	}
	if id := submit("one.yaml", strings.Replace(text, "id: a", "id: b", 1), "").GetRun().GetSteps()[0].GetId(); id != "b" {
		t.Errorf("the changed file has the step %s", id)
	}
}

// afterCommit calls a function before the submitter learns that its run exists.
type afterCommit struct {
	submit.Proposer
	call func(ci.RunID)
}

func (p afterCommit) ProposeAll(ctx context.Context, cmds []state.Command) []error {
	errs := p.Proposer.ProposeAll(ctx, cmds)
	p.call(cmds[0].Op.(*state.CreateRun).Run.ID)
	return errs
}

// A step can upload more steps before its own submit has been answered.
func TestUploadedStepsAreNotCachedWithTheFile(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	upload := func(run ci.RunID) {
		r, at := b.store.View().Run(run), b.attempt(string(run), "a")
		grown := *r.Workflow
		grown.Steps = slices.Concat(grown.Steps, []ci.Step{{ID: "uploaded"}})
		to, parts, err := state.PackWorkflow(&grown)
		if err != nil {
			t.Fatal(err)
		}
		b.do(&parts[0])
		b.do(&state.AppendSteps{Run: run, Step: "a", Attempt: at.ID, Fence: at.Fence, From: r.WorkflowHash, To: to})
	}
	usual := b.api.cfg.Submitter
	uploading := submit.New(submit.Config{Store: b.store, Proposer: afterCommit{b.log, upload}})
	for i, s := range []*submit.Submitter{uploading, usual} {
		b.api.cfg.Submitter = s
		res, err := b.runs.SubmitRun(t.Context(), &pb.SubmitRunRequest{File: "one.yaml", WorkflowYaml: "steps: [{id: a, executor: process, run: make}]\n"})
		if got, want := len(res.GetRun().GetSteps()), 2-i; err != nil || got != want {
			t.Errorf("run %d has %d steps, want %d; error %v", i+1, got, want, err)
		}
	}
}
