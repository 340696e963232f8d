package archive

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/service"
)

func (b *bed) putObject(key string, data []byte) {
	b.t.Helper()
	if _, err := b.bucket.Put(b.t.Context(), key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{}); err != nil {
		b.t.Fatal(err)
	}
}

// upload stores artifacts as an agent does. Each expires after its duration, or never for 0.
func (b *bed) upload(run ci.RunID, files map[string]time.Duration) logpath.Path {
	b.t.Helper()
	at := logpath.New(b.k.Archive.root, "a", run, "s", 1, 1)
	var m logpath.Manifest
	for name, expire := range files {
		f := logpath.ManifestFile{Path: name}
		if expire > 0 {
			f.Expires = b.wall.Add(expire)
			b.putObject(at.ExpiryMarker(f.Expires), nil)
		}
		m.Files = append(m.Files, f)
		b.putObject(at.Artifact(name), nil)
	}
	data, err := json.Marshal(m)
	if err != nil {
		b.t.Fatal(err)
	}
	b.putObject(at.Manifest(), data)
	return at
}

// wantAfter expires artifacts some time after the bed's clock, and checks what remains.
func (b *bed) wantAfter(d time.Duration, wantFiles string, wantMarkers int) {
	b.t.Helper()
	if err := b.k.expireArtifacts(b.t.Context(), "a", b.wall.Add(d)); err != nil {
		b.t.Fatal(err)
	}
	var files []string
	markers := 0
	for _, key := range b.bucket.Keys() {
		if strings.HasPrefix(key, logpath.ExpiryMarkers(b.k.Archive.root, "a")) {
			markers++
		} else if _, name, ok := strings.Cut(key, "/artifacts/"); ok {
			files = append(files, name)
		}
	}
	slices.Sort(files)
	if got := strings.Join(files, " "); got != wantFiles || markers != wantMarkers {
		b.t.Errorf("after %s: files %q and %d markers, want %q and %d", d, got, markers, wantFiles, wantMarkers)
	}
}

func TestExpireArtifacts(t *testing.T) {
	t.Parallel()
	const day = 24 * time.Hour
	b := newBed(t)
	b.upload(b.run("a", 1, true), map[string]time.Duration{"minute": time.Minute, "day": day, "week": 7 * day, "kept": 0})
	active := b.run("a", 2, false)
	b.upload(active, map[string]time.Duration{"active": time.Minute})
	released := b.upload(b.run("a", 3, true), map[string]time.Duration{"released": time.Minute})
	b.do(&state.CreateRelease{Release: service.Release{
		ID: "release1", Tenant: "a", File: service.File{Service: "api"}, Artifacts: []ci.Input{{Step: "s", LogPath: released.String()}},
	}})
	b.upload(made(b.wall, 4), map[string]time.Duration{"archived": time.Minute})

	b.wantAfter(time.Second, "active archived day kept minute released week", 6)
	b.wantAfter(time.Minute, "active day kept minute released week", 5)
	b.wantAfter(releaseGrace, "active day kept released week", 4)
	b.wantAfter(day, "active kept released week", 3)
	b.do(&state.EndStep{Run: active, Step: "s", Generation: 1, State: ci.StepSkipped}, &state.SetRun{Run: active, State: ci.RunPassed})
	b.wantAfter(365*day, "kept released", 1)
}

func TestReusedArtifactsLastAsLongAsTheRun(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	origin, run := made(b.wall, 1), made(b.wall, 2)
	b.upload(origin, map[string]time.Duration{"reused": time.Minute})
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "w", Steps: []ci.Step{{ID: "s", SkipIfPassed: true}}})
	if err != nil {
		t.Fatal(err)
	}
	result := state.ReusedResult{Attempt: "hit", From: ci.ReusedAttempt{Run: origin, Number: 1, Fence: 1}}
	b.do(&parts[0], &state.CreateRun{Run: ci.Run{ID: run, Tenant: "a", WorkflowHash: hash}},
		&state.StartLookup{Run: run, Step: "s", Generation: 1},
		&state.EndLookup{Run: run, Generations: 1, Steps: []string{"s"}, Results: []state.ReusedResult{result}})
	b.wantAfter(2*releaseGrace, "reused", 1)
	b.do(&state.EndStep{Run: run, Step: "s", Generation: 1, State: ci.StepPassed, Result: "hit"}, &state.SetRun{Run: run, State: ci.RunPassed})
	b.wantAfter(2*releaseGrace, "", 0)
}

func TestExpireArtifactsBeyondOnePage(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	for i := range objectstore.ListPage + 1 {
		b.upload(made(b.wall, i), map[string]time.Duration{"file": time.Minute})
	}
	b.wantAfter(time.Minute, "", 0)
}

func TestExpireArtifactsWithBadManifests(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	damaged := b.upload(made(b.wall, 1), map[string]time.Duration{"damaged": time.Minute})
	b.putObject(damaged.Manifest(), []byte("{"))
	missing := b.upload(made(b.wall, 2), map[string]time.Duration{"missing": time.Minute})
	if err := b.bucket.Delete(t.Context(), missing.Manifest()); err != nil {
		t.Fatal(err)
	}
	b.upload(made(b.wall, 3), map[string]time.Duration{"../outside": time.Minute, "good": time.Minute})

	if err := b.k.expireArtifacts(t.Context(), "a", b.wall.Add(time.Minute)); err == nil || !strings.Contains(err.Error(), damaged.Manifest()) {
		t.Errorf("the damaged manifest is not reported: %v", err)
	}
	b.wantAfter(0, "../outside damaged missing", 1)
}
