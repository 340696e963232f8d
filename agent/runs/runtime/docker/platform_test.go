package docker_test

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	goruntime "runtime"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
)

func tarOf(t *testing.T, files map[string][]byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w := tar.NewWriter(&out)
	for name, data := range files {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))})
		if err == nil {
			_, err = w.Write(data)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	w.Close()
	return out.Bytes()
}

// foreignImage loads an image for s390x with the file /program. The file /name makes its ID unique:
// the engine can delete an image for one test while another test loads the same one.
func foreignImage(t *testing.T, program []byte) string {
	t.Helper()
	name := "slipway-test/foreign:" + random()
	layer := tarOf(t, map[string][]byte{"program": program, "name": []byte(name)})
	config := fmt.Sprintf(`{"architecture":"s390x","os":"linux","config":{},"rootfs":{"type":"layers","diff_ids":["sha256:%x"]}}`, sha256.Sum256(layer))
	load := exec.Command("docker", "load")
	load.Stdin = bytes.NewReader(tarOf(t, map[string][]byte{
		"layer.tar": layer, "config.json": []byte(config),
		"manifest.json": []byte(`[{"Config":"config.json","RepoTags":["` + name + `"],"Layers":["layer.tar"]}]`),
	}))
	out, err := load.CombinedOutput()
	if err != nil {
		t.Fatalf("docker load: %v\n%s", err, out)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", name).Run() })
	return name
}

func TestImageOfAnotherPlatform(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	for name, withInit := range map[string]bool{"with an init": true, "without": false} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cfg := newConfig()
			if !withInit {
				cfg.Init = ""
			}
			r := open(t, cfg)
			h := prepare(t, r, runtime.Spec{Image: foreignImage(t, []byte("\x7fELF of no known machine")), Command: []string{"/program"}})
			startErr := r.Start(t.Context(), h)
			// On a slow host, Start has returned before the container fails.
			problem, rejected := errors.AsType[*runtime.Problem](startErr)
			if startErr != nil && (!rejected || problem.Reason != ci.ReasonImagePlatform) {
				t.Errorf("Start: %v", startErr)
			}
			t.Logf("Start: %v", startErr)
			e, err := r.Wait(t.Context(), h)
			if err != nil || e.Reason != ci.ReasonImagePlatform || !strings.Contains(e.Message, "for linux/s390x, and this host is linux/"+goruntime.GOARCH) {
				t.Errorf("Wait: %+v, %v", e, err)
			}
		})
	}
}

// The kernel can execute this image's program, as it can with an emulator.
func TestForeignImageThatRuns(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	program, err := os.ReadFile(buildInit())
	if err != nil {
		t.Fatal(err)
	}
	_, e := run(t, r, runtime.Spec{Image: foreignImage(t, program), Command: []string{"/program", stepinit.SpeaksVerb, stepinit.Protocol}})
	if e.Code != 0 || e.Reason != ci.ReasonNone {
		t.Errorf("%+v", e)
	}
}

func TestStepIsKilledBeforeTheAgent(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	out, _ := run(t, open(t, newConfig()), runtime.Spec{Image: runtimetest.Image, Command: []string{"cat", "/proc/self/oom_score_adj"}})
	if strings.TrimSpace(out) != fmt.Sprint(stepinit.OOMScore) {
		t.Errorf("the step's oom_score_adj is %q", out)
	}
}
