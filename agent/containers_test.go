package agent

import (
	"crypto/rand"
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// containers runs steps in containers of a real engine.
func containers(t *testing.T, b *fixture) {
	needs.Image(t, runtimetest.Image)
	stop := b.agent(func(c *Config) { c.Executors = []string{ci.ExecutorDocker, ci.ExecutorProcess} })
	image := func(a *wire.Assignment) {
		a.Step.Image, a.Step.Executor, a.Step.Pull = runtimetest.Image, "", ci.PullNever
	}
	t.Run("a step travels", func(t *testing.T) {
		b.assign("02a", `
echo "in a container: $SLIPWAY_STEP"
test "$PWD" = "$SLIPWAY_WORKSPACE"
mkdir out; echo made > out/file; echo warm > /cache/file
echo digest=abc > "$SLIPWAY_REPORT_DIR/outputs"
test "$SLIPWAY_URL" = unix:///.slipway/api.sock && test -S /.slipway/api.sock
if touch /.slipway/more; then exit 1; fi
test ! -e /var/run/docker.sock
wget -q -O- "$AWS_ENDPOINT_URL_S3/" 2>&1 | grep 403
`, image, func(a *wire.Assignment) {
			a.Step.Artifacts = []ci.ArtifactSpec{{Name: "kept", Paths: []string{"out"}}}
			a.Step.Caches = []ci.CacheSpec{{Path: "/cache", Key: "k"}}
		})
		r := b.report("02a", wire.PhaseFinal)
		if r.Outcome != ci.AttemptSucceeded || b.outputs("02a")["digest"] != "abc" || len(r.Artifacts) != 1 || r.Artifacts[0].Path != "kept/out/file" || r.ImageDigest == "" {
			t.Errorf("%+v\n%s", r, b.log(t, "02a", r.Log.Chunks))
		}
	})
	t.Run("cache and socket", func(t *testing.T) {
		b.assign("02b", `grep warm /cache/file; test -S /var/run/docker.sock`, image, func(a *wire.Assignment) {
			a.Step.Docker = ci.DockerRaw
			a.Step.Caches = []ci.CacheSpec{{Path: "/cache", Key: "k"}}
		})
		if r := b.report("02b", wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v\n%s", r, b.log(t, "02b", r.Log.Chunks))
		}
	})
	t.Run("reports and sleeps", func(t *testing.T) {
		b.assign("02c", `echo SUCCESS > "$SLIPWAY_REPORT_DIR/complete"; while :; do sleep 100; done`, image)
		if r := b.report("02c", wire.PhaseFinal); r.Outcome != ci.AttemptSucceeded {
			t.Errorf("%+v", r)
		}
	})
	t.Run("unknown image", func(t *testing.T) {
		b.assign("02d", `true`, image, func(a *wire.Assignment) { a.Step.Image = "slipway-test/not-there" })
		if r := b.report("02d", wire.PhaseRejected); r.Reason != ci.ReasonImagePull || !strings.Contains(r.Message, "not-there") {
			t.Errorf("%+v", r)
		}
	})
	t.Run("images of a Docker socket", func(t *testing.T) {
		name := "slipway-test/made-" + strings.ToLower(rand.Text())
		t.Cleanup(func() { _ = exec.Command("docker", "rmi", name).Run() })
		b.assign("02f", `echo `+name+` > file; echo "id=$(tar c file | docker import - `+name+`)" > "$SLIPWAY_REPORT_DIR/outputs"`,
			func(a *wire.Assignment) { a.Step.Docker = ci.DockerHost })
		r := b.report("02f", wire.PhaseFinal)
		made := b.outputs("02f")["id"]
		if r.Outcome != ci.AttemptSucceeded || made == "" {
			t.Fatalf("%+v\n%s", r, b.log(t, "02f", r.Log.Chunks))
		}
		b.eventually("the agent knows that a step has made the image", func() bool {
			var book map[string]struct{ Used time.Time }
			data, err := os.ReadFile(filepath.Join(b.dir, "data", "images.json"))
			return err == nil && json.Unmarshal(data, &book) == nil && !book[made].Used.IsZero()
		})
	})
	t.Run("container of a process", func(t *testing.T) {
		needs.Root(t) // for control groups
		b.assign("02g", `c=$(docker run -d `+runtimetest.Image+` true); echo "group=$(docker inspect -f '{{.HostConfig.CgroupParent}}' $c)" > "$SLIPWAY_REPORT_DIR/outputs"`,
			func(a *wire.Assignment) { a.Step.Docker = ci.DockerHost })
		r := b.report("02g", wire.PhaseFinal)
		group := b.outputs("02g")["group"]
		if r.Outcome != ci.AttemptSucceeded || !strings.Contains(group, "02g") {
			t.Fatalf("it is in group %q: %+v\n%s", group, r, b.log(t, "02g", r.Log.Chunks))
		}
		b.eventually("its control groups are gone", func() bool {
			var left []string
			for _, root := range []string{"/sys/fs/cgroup/", "/sys/fs/cgroup/*/"} { // cgroup v2 and v1
				found, err := filepath.Glob(root + "slipway*/" + filepath.Base(group))
				if err != nil {
					t.Fatal(err)
				}
				left = append(left, found...)
			}
			return len(left) == 0
		})
	})
	t.Run("restart", func(t *testing.T) {
		b.assign("02e", `for i in 1 2 3 4 5 6 7 8; do echo "line $i"; sleep 0.5; done
until wget -q -O- "$AWS_ENDPOINT_URL_S3/" 2>&1 | grep 403; do sleep 0.2; done`, image)
		b.eventually("the step is running", func() bool { return b.states["02e"] == "running" })
		stop()
		stop = b.agent(func(c *Config) { c.Executors = []string{ci.ExecutorDocker} })
		r := b.report("02e", wire.PhaseFinal)
		if log := b.log(t, "02e", r.Log.Chunks); r.Outcome != ci.AttemptSucceeded || strings.Count(log, "line ") != 8 {
			t.Errorf("%+v\n%s", r, log)
		}
	})
	b.wantNoLeftovers(t)
	stop()
	d, err := docker.New(docker.Config{Cluster: b.ca.Cluster(), Agent: b.agentID, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	if left, err := d.List(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("containers %v, %v", left, err)
	}
	if err := d.Close(t.Context()); err != nil {
		t.Error(err)
	}
}
