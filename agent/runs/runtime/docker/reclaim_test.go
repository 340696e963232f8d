package docker_test

import (
	"archive/tar"
	"bytes"
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// importImage creates a unique image and returns its ID.
func importImage(t *testing.T, names ...string) string {
	t.Helper()
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	body := "of test " + random() // another id each time
	if err := errors.Join(w.WriteHeader(&tar.Header{Name: "f", Mode: 0o644, Size: int64(len(body))}), func() error { _, err := w.Write([]byte(body)); return err }(), w.Close()); err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(needs.Program(t, "docker"), "import", "--change", "CMD /none", "-", names[0])
	cmd.Stdin = &archive
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("docker import: %v\n%s", err, out)
	}
	for _, n := range names {
		if out, err := exec.Command("docker", "tag", names[0], n).CombinedOutput(); err != nil {
			t.Fatalf("docker tag: %v\n%s", err, out)
		}
		t.Cleanup(func() { _ = exec.Command("docker", "rmi", n).Run() }) // usually gone
	}
	return strings.TrimSpace(string(out))
}

func findKept(t *testing.T, r *docker.Runtime, id string) (runtime.Kept, bool) {
	t.Helper()
	all, err := r.Usage(t.Context())
	if err != nil {
		t.Logf("usage: %v", err) // the engine runs one disk usage request at a time
	}
	for _, k := range all {
		if k.ID == id {
			return k, true
		}
	}
	return runtime.Kept{}, false
}

// An image is not reclaimable until a step has named it. It stays while a container uses it,
// and is then deleted with all its names.
func TestReclaimImage(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	needs.Docker(t)
	cfg := newConfig()
	cfg.Records = filepath.Join(t.TempDir(), "images.json")
	r := open(t, cfg)
	name := "slipway-test-" + random()
	id := importImage(t, name+":one", name+":two")
	k, ok := findKept(t, r, id)
	if !ok || !k.Foreign || k.InUse || k.Kind != runtime.KeptImage || k.Used.IsZero() || k.Bytes == 0 {
		t.Fatalf("before its use: %+v, %t", k, ok)
	}
	h, err := r.Prepare(t.Context(), runtime.Spec{Attempt: ci.AttemptID("test-" + random()), Dir: t.TempDir(), Image: name + ":one", Pull: ci.PullNever})
	if err != nil {
		t.Fatal(err)
	}
	if k, _ = findKept(t, r, id); !k.Foreign {
		t.Errorf("a step only runs it: %+v", k)
	}
	err = r.Named(t.Context(), map[string]string{name + ":one": ""})
	if err != nil {
		t.Fatal(err)
	}
	if k, _ = findKept(t, r, id); k.Foreign || !k.InUse || !k.Only {
		t.Errorf("in use: %+v", k)
	}
	if err := r.Reclaim(t.Context(), k); !errors.Is(err, runtime.ErrInUse) {
		t.Errorf("reclaimed an image in use: %v", err)
	}
	r.Later(2 * time.Hour) // the step's duration
	if err := r.Remove(t.Context(), h); err != nil {
		t.Fatal(err)
	}
	// A restarted agent knows that the image was used until the step's end. With ReclaimPulled it
	// keeps the image.
	later := open(t, cfg)
	if k, _ = findKept(t, later, id); k.Foreign || k.InUse || time.Until(k.Used) < time.Hour {
		t.Errorf("after its use: %+v", k)
	}
	cfg.Reclaim = docker.ReclaimPulled
	if k, _ := findKept(t, open(t, cfg), id); !k.Foreign {
		t.Errorf("it was not pulled by us: %+v", k)
	}
	if err := later.Reclaim(t.Context(), k); err != nil {
		t.Fatal(err)
	}
	if k, ok := findKept(t, later, id); ok {
		t.Errorf("still there: %+v", k)
	}
	if err := later.Reclaim(t.Context(), k); err != nil {
		t.Errorf("twice: %v", err)
	}
	if err := r.Reclaim(t.Context(), runtime.Kept{Kind: "dust"}); ci.KindOf(err) != ci.Invalid {
		t.Errorf("unknown kind: %v", err)
	}
}

func TestReclaimRefused(t *testing.T) {
	t.Parallel()
	cfg := newConfig()
	cfg.Reclaim = "some"
	if _, err := docker.New(cfg); ci.KindOf(err) != ci.Invalid {
		t.Errorf("got %v", err)
	}
}
