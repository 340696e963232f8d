package api

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// writeFiles puts objects below an attempt's LOG_PATH.
func (b *fixture) writeFiles(run, step string, at *ci.Attempt, names ...string) {
	b.t.Helper()
	location := b.api.path(b.store.View().Run(ci.RunID(run)), step, at)
	for _, name := range names {
		b.put(location.Key(name), []byte(name))
	}
}

func TestStepFiles(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	first := b.attempt(run, "build")
	b.writeFiles(run, "build", first, "first.txt")
	b.endAttempt(run, first, state.PhaseFinal, ci.AttemptFailed)
	second := b.attempt(run, "build")
	b.writeFiles(run, "build", second, "a b/ü#?.txt", "artifacts0", "both", "log/own.txt")
	b.writeFiles(run, "build", second, "status.json", "log/000001.ndjson.zst", "marker/", "../up", `back\slash`, "line\nbreak", "bad\xff")
	for i := range objectstore.ListPage + 1 {
		b.writeFiles(run, "build", second, fmt.Sprint("artifacts/", i))
	}
	b.endAttempt(run, second, state.PhaseFinal, ci.AttemptLost)
	b.finish(run, "build", b.attempt(run, "build"), 1)
	test := b.attempt(run, "test")
	b.writeFiles(run, "test", test, "both")
	b.finish(run, "test", test, 0)
	b.do(&state.SetRun{Run: ci.RunID(run), State: ci.RunFailed})
	b.archive(0)

	for name, c := range map[string]struct {
		req  *pb.ListArtifactsRequest
		want []string
	}{
		"the latest attempt with files": {&pb.ListArtifactsRequest{}, []string{"build#2 a b/ü#?.txt", "build#2 artifacts0", "build#2 both", "build#2 log/own.txt", "test#1 both"}},
		"a chosen attempt":              {&pb.ListArtifactsRequest{Step: "build", Attempt: 1}, []string{"build#1 first.txt"}},
		"a directory":                   {&pb.ListArtifactsRequest{Directory: "log", WithUrls: true}, []string{"build#2 log/own.txt"}},
		"the artifacts":                 {&pb.ListArtifactsRequest{Directory: "artifacts", WithUrls: true}, nil},
	} {
		c.req.Run = run
		c.req.LogPath = true
		res, err := b.runs.ListArtifacts(t.Context(), c.req)
		var got []string
		for _, f := range res.GetArtifacts() {
			got = append(got, fmt.Sprintf("%s#%d %s", f.GetStep(), f.GetAttempt(), f.GetPath()))
		}
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: %q, %v; want %q", name, got, err, c.want)
		}
	}
	file, err := b.runs.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Step: "build", Attempt: 1, Path: "first.txt", LogPath: true})
	if err != nil || !strings.Contains(file.GetUrl(), "first.txt") || file.GetArtifact().GetSize() != 9 {
		t.Errorf("a file of the first attempt: %v, %v", file, err)
	}
	for name, kind := range map[string]ci.Kind{
		"both": ci.Invalid, "../up": ci.Invalid, "log/../artifacts/1": ci.Invalid, "/both": ci.Invalid,
		"artifacts/1": ci.NotFound, "status.json": ci.NotFound, "first.txt": ci.NotFound, ".": ci.NotFound,
	} {
		_, err := b.runs.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Path: name, LogPath: true})
		wantErr(t, name, err, kind, "LOG_PATH")
	}
	_, err = b.runs.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, Directory: "../..", LogPath: true})
	wantErr(t, "a directory above", err, ci.Invalid, "LOG_PATH")
}

func TestStepFilesArePaged(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	at := b.attempt(run, "build")
	const count = objectstore.ListPage + 5
	for i := range count {
		b.writeFiles(run, "build", at, fmt.Sprint("many/", i))
	}
	seen := map[string]bool{}
	req := &pb.ListArtifactsRequest{Run: run, LogPath: true, WithUrls: true}
	for req.GetOffset() < count {
		res, err := b.runs.ListArtifacts(t.Context(), req)
		if err != nil || res.GetTotal() != count || len(res.GetUrls()) == 0 {
			t.Fatalf("at %d: a total of %d, %v", req.GetOffset(), res.GetTotal(), err)
		}
		for _, url := range res.GetUrls() {
			seen[url] = true
		}
		req.Offset += int32(len(res.GetUrls()))
	}
	if len(seen) != count {
		t.Errorf("got %d different URLs, want %d", len(seen), count)
	}
}

func TestStepFilesOfAStepWithSecrets(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	r := b.reported("")
	run := string(r.ID)
	b.writeFiles(run, "unit", r.Step("unit").Attempts[0], "report.json")
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "other"}})
	viewer, _ := b.as("vic", ci.RoleViewer, ci.DefaultTenant)
	member, _ := b.as("max", ci.RoleMember, ci.DefaultTenant)
	outsider, _ := b.as("sue", ci.RoleAdmin, "other")
	get := &pb.GetArtifactRequest{Run: run, Path: "report.json", LogPath: true}
	_, err := member.GetArtifact(t.Context(), get)
	if err != nil {
		t.Errorf("a member: %v", err)
	}
	_, err = viewer.GetArtifact(t.Context(), get)
	wantErr(t, "a viewer", err, ci.Forbidden, "role member")
	_, err = outsider.GetArtifact(t.Context(), get)
	wantErr(t, "another tenant", err, ci.NotFound, "")
	list, err := viewer.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, LogPath: true, WithUrls: true})
	if err != nil || len(list.GetUrls()) != 0 {
		t.Errorf("a viewer's URLs: %v, %v", list, err)
	}
}

func TestViewerGetsOnlyStepFilesWithoutSecrets(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		status  string // empty while the step runs
		allowed bool
	}{
		"a running step":                 {},
		"a step that has masked a value": {status: `{"state":"succeeded"}`},
		"a step without secrets":         {status: `{"state":"succeeded","without_secrets":true}`, allowed: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newFixture(t)
			run := b.submit().GetId()
			at := b.attempt(run, "build")
			b.writeFiles(run, "build", at, "dump")
			if c.status != "" {
				b.put(b.api.path(b.store.View().Run(ci.RunID(run)), "build", at).Status(), []byte(c.status))
				b.finish(run, "build", at, 0)
			}
			viewer, _ := b.as("vic", ci.RoleViewer, ci.DefaultTenant)
			all, err := viewer.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, LogPath: true, WithUrls: true})
			if err != nil || (len(all.GetUrls()) == 1) != c.allowed {
				t.Errorf("the run's URLs: %v, %v", all, err)
			}
			_, listErr := viewer.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, Step: "build", LogPath: true, WithUrls: true})
			_, getErr := viewer.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Path: "dump", LogPath: true})
			for what, err := range map[string]error{"the step's URLs": listErr, "the file": getErr} {
				if !c.allowed {
					wantErr(t, what, err, ci.Forbidden, "role member")
				} else if err != nil {
					t.Errorf("%s: %v", what, err)
				}
			}
		})
	}
}

func TestStepFilesAmongArtifacts(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	at := b.attempt(run, "build")
	b.writeFiles(run, "build", at, "artifacts/own", "artifacts/declared")
	declared := &pb.GetArtifactRequest{Run: run, Path: "artifacts/declared", LogPath: true}
	_, err := b.runs.GetArtifact(t.Context(), declared)
	wantErr(t, "an artifact before the report", err, ci.NotFound, "LOG_PATH")
	b.finish(run, "build", at, 0, ci.Artifact{Path: "declared"})
	_, err = b.runs.GetArtifact(t.Context(), declared)
	wantErr(t, "an artifact", err, ci.NotFound, "LOG_PATH")
	list, err := b.runs.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, LogPath: true})
	if err != nil || len(list.GetArtifacts()) != 1 || list.GetArtifacts()[0].GetPath() != "artifacts/own" {
		t.Errorf("the list: %v, %v", list, err)
	}
	_, err = b.runs.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Path: "artifacts/own", LogPath: true})
	if err != nil {
		t.Errorf("the step's own file: %v", err)
	}
}

func TestSuccessReplacesEarlierFiles(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	first := b.attempt(run, "build")
	b.writeFiles(run, "build", first, "old", "artifacts/old")
	b.finish(run, "build", first, 1, ci.Artifact{Path: "old"})
	b.do(&state.RetryRun{Run: ci.RunID(run), Mode: state.RetryFailed})
	b.finish(run, "build", b.attempt(run, "build"), 0)
	for name, logPath := range map[string]bool{"an artifact": false, "a file in LOG_PATH": true} {
		req := &pb.GetArtifactRequest{Run: run, Step: "build", Path: "old", LogPath: logPath}
		_, err := b.runs.GetArtifact(t.Context(), req)
		wantErr(t, name, err, ci.NotFound, "old")
		req.Attempt = 1
		_, err = b.runs.GetArtifact(t.Context(), req)
		if err != nil {
			t.Errorf("%s of the first attempt: %v", name, err)
		}
	}
}

func TestSkippedRetryOutdatesEarlierFiles(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.submit().GetId()
	first := b.attempt(run, "build")
	b.writeFiles(run, "build", first, "old", "artifacts/old")
	b.finish(run, "build", first, 1, ci.Artifact{Path: "old"})
	wantFiles := func(when string, attempt int32, want int) {
		t.Helper()
		for name, logPath := range map[string]bool{"artifacts": false, "files in LOG_PATH": true} {
			list, err := b.runs.ListArtifacts(t.Context(), &pb.ListArtifactsRequest{Run: run, Step: "build", Attempt: attempt, LogPath: logPath})
			if err != nil || len(list.GetArtifacts()) != want {
				t.Errorf("%s %s: %v, %v; want %d", name, when, list, err, want)
			}
		}
	}
	b.do(&state.SkipStep{Run: ci.RunID(run), Step: "build", Note: "known failure"})
	wantFiles("of a skipped failure", 0, 1)
	b.do(&state.RetryRun{Run: ci.RunID(run), Mode: state.RetryFrom, From: "build"})
	b.do(&state.EndStep{Run: ci.RunID(run), Step: "build", Generation: 2, State: ci.StepSkipped, Reason: ci.ReasonIfFalse})
	wantFiles("after a skipped retry", 0, 0)
	wantFiles("of the first attempt", 1, 1)
	_, err := b.runs.GetArtifact(t.Context(), &pb.GetArtifactRequest{Run: run, Path: "old"})
	wantErr(t, "an outdated artifact", err, ci.NotFound, "old")
}
