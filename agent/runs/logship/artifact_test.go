package logship

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

func workspace(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		full := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(full), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(full, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestArtifacts(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := newShipper(t, b)
	dir := workspace(t, map[string]string{
		"out/a.txt": "alpha", "out/deep/b.txt": "beta", "out/c.bin": "", ".hidden/d": "delta", "top": "t",
	})
	var warned []string
	warn := func(format string, args ...any) { warned = append(warned, fmt.Sprintf(format, args...)) }
	got, err := s.Artifacts(t.Context(), testPath, dir, []ci.ArtifactSpec{
		{Paths: []string{"out/**/*.txt", "./out/a.txt", "missing/*", "../top", filepath.Join(dir, "top"), "/etc/passwd"}},
		{Name: "tree", Paths: []string{"out/", ".hidden"}},
	}, nil, warn)
	if err != nil {
		t.Fatal(err)
	}
	sum := func(s string) string { h := sha256.Sum256([]byte(s)); return hex.EncodeToString(h[:]) }
	want := []ci.Artifact{
		{Path: "out/a.txt", Size: 5, SHA256: sum("alpha")},
		{Path: "out/deep/b.txt", Size: 4, SHA256: sum("beta")},
		{Path: "top", Size: 1, SHA256: sum("t")},
		{Path: "tree/out/a.txt", Size: 5, SHA256: sum("alpha")},
		{Path: "tree/out/c.bin", Size: 0, SHA256: sum("")},
		{Path: "tree/out/deep/b.txt", Size: 4, SHA256: sum("beta")},
		{Path: "tree/.hidden/d", Size: 5, SHA256: sum("delta")},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if string(get(t, b, testPath.Artifact("out/deep/b.txt"))) != "beta" {
		t.Error("the bucket has something else")
	}
	if len(warned) != 3 {
		t.Errorf("warnings %q", warned)
	}
}

func TestArtifactsRefuse(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	dir := workspace(t, map[string]string{"out/good": "g"})
	secret := filepath.Join(workspace(t, map[string]string{"secret": "s"}), "secret")
	for name, target := range map[string]string{
		"abs": secret, "up": "../../../../../../../../etc/passwd", "gone": "nowhere", "fine": "good", "folder": ".",
		"full": filepath.Join(dir, "out", "good"), "far": "full",
	} {
		if err := os.Symlink(target, filepath.Join(dir, "out", name)); err != nil {
			t.Fatal(err)
		}
	}
	if err := syscall.Mkfifo(filepath.Join(dir, "out", "pipe"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "out", "caf\xe9"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	short := filepath.Join(dir, "out", "sock")
	if ln, err := net.Listen("unix", short); err == nil {
		defer func() { _ = ln.Close() }()
	}
	var warned strings.Builder
	got, err := newShipper(t, b).Artifacts(t.Context(), testPath, dir, []ci.ArtifactSpec{{Paths: []string{"out"}}}, nil,
		func(format string, args ...any) { fmt.Fprintf(&warned, format+"\n", args...) })
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, a := range got {
		names = append(names, a.Path)
	}
	if diff := cmp.Diff([]string{"out/far", "out/fine", "out/full", "out/good"}, names); diff != "" {
		t.Error(diff)
	}
	for _, say := range []string{
		"out/abs is left out: it is a link that leaves", "out/up is left out: it is a link that leaves",
		"out/gone is left out: it is a broken symbolic link", "out/pipe is left out: it is not a regular file",
		`"out/caf\xe9" is left out: its name is not UTF-8`,
	} {
		if !strings.Contains(warned.String(), say) {
			t.Errorf("no warning says %q:\n%s", say, warned.String())
		}
	}
}

// A directory whose name is not UTF-8 does not affect other artifacts, whichever pattern matches it.
func TestArtifactsBesideBadFolder(t *testing.T) {
	t.Parallel()
	dir := workspace(t, map[string]string{"out/a": "a", "out/caf\xe9/b": "b", "out/good/c": "c"})
	for _, pattern := range []string{"out", "out/*", "out/**", "out/caf*"} {
		var warned strings.Builder
		got, err := newShipper(t, objectstoretest.Memory()).Artifacts(t.Context(), testPath, dir, []ci.ArtifactSpec{{Paths: []string{pattern, "out/a", "out/good"}}}, nil,
			func(format string, args ...any) { fmt.Fprintf(&warned, format+"\n", args...) })
		if err != nil || len(got) != 2 {
			t.Errorf("%s: kept %v, %v", pattern, got, err)
		}
		if want := `"out/caf\xe9" is left out: its name is not UTF-8`; !strings.Contains(warned.String(), want) {
			t.Errorf("%s: no warning says %q:\n%s", pattern, want, warned.String())
		}
	}
}

func TestArtifactsWaitForTheStore(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := objectstoretest.Memory()
		b.Down(true)
		time.AfterFunc(5*time.Minute, func() { b.Down(false) })
		got, err := newShipper(t, b).Artifacts(t.Context(), testPath, workspace(t, map[string]string{"a": "b"}),
			[]ci.ArtifactSpec{{Paths: []string{"a"}}}, nil, t.Logf)
		if err != nil || len(got) != 1 {
			t.Errorf("%v, %v", got, err)
		}
	})
}

func TestStatusIsPutOnce(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := newShipper(t, b)
	first := logpath.Status{Attempt: "a1", Fence: 7, State: "succeeded"}
	for _, status := range []logpath.Status{first, {Attempt: "a1", Fence: 7, State: "failed"}} {
		if err := s.PutStatus(t.Context(), testPath, status); err != nil {
			t.Fatal(err)
		}
	}
	var got logpath.Status
	if err := json.Unmarshal(get(t, b, testPath.Status()), &got); err != nil || got.State != "succeeded" {
		t.Errorf("status %+v, %v", got, err)
	}
	if err := s.PutState(t.Context(), testPath, logpath.State{State: "running"}); err != nil {
		t.Error(err)
	}
	if err := s.PutReport(t.Context(), testPath.Complete(), []byte("SUCCESS")); err != nil {
		t.Error(err)
	}
	if data, err := s.GetReport(t.Context(), testPath.Complete()); err != nil || string(data) != "SUCCESS" {
		t.Errorf("%q, %v", data, err)
	}
	b.Down(true)
	if err := s.PutState(t.Context(), testPath, logpath.State{}); ci.KindOf(err) != ci.Unavailable {
		t.Errorf("live state: %v", err)
	}
}

func TestArtifactExpiry(t *testing.T) {
	t.Parallel()
	dir := workspace(t, map[string]string{"day": "", "week": "", "kept": "", "also-kept": ""})
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		b, now := objectstoretest.Memory(), time.Now()
		s := newShipper(t, b)
		list, err := s.Artifacts(t.Context(), testPath, dir, []ci.ArtifactSpec{
			{Paths: []string{"also-kept"}},
			{Paths: []string{"week"}, Expire: 7 * day},
			{Paths: []string{"*"}, Expire: day},
			{Paths: []string{"kept"}},
		}, nil, t.Logf)
		if err != nil {
			t.Fatal(err)
		}
		var m logpath.Manifest
		if err := json.Unmarshal(get(t, b, testPath.Manifest()), &m); err != nil {
			t.Fatal(err)
		}
		got := map[string]time.Time{}
		for _, f := range m.Files {
			got[f.Path] = f.Expires
		}
		if diff := cmp.Diff(map[string]time.Time{"day": now.Add(day), "week": now.Add(7 * day), "kept": {}, "also-kept": {}}, got); diff != "" {
			t.Error(diff)
		}
		markers, err := b.List(t.Context(), logpath.ExpiryMarkers("s3://b/c", "t"), "")
		if err != nil || len(markers) != 2 || markers[0].Key != testPath.ExpiryMarker(got["day"]) || markers[1].Key != testPath.ExpiryMarker(got["week"]) {
			t.Errorf("markers: %v, %v", markers, err)
		}

		<-time.After(day)
		if err := b.Delete(t.Context(), testPath.Artifact("day")); err != nil {
			t.Fatal(err)
		}
		input := ci.Input{Step: "s", LogPath: testPath.String(), Digest: logpath.ArtifactDigest(list)}
		_, err = s.Inputs(t.Context(), inputWait, []ci.Input{input}, t.TempDir(), func(string) {})
		if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), "day of step s: it expired at 2000-01-02T00:00:00Z; retry step s") {
			t.Errorf("restoring a deleted input: %v", err)
		}
	})
}
