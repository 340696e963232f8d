//go:build e2e

package docker_test

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/docker"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/ci"
)

// A step's swarm objects are removed with it, even if the engine became a manager after the last
// check. Objects that others created or use stay.
func TestE2ESwarm(t *testing.T) {
	t.Parallel()
	e := newEngine(t)
	cli := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("docker", append([]string{"-H", e2eHost(e.dir)}, args...)...)
		cmd.Stdin = strings.NewReader("data")
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("docker %v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	cfg := newConfig()
	cfg.Host = e2eHost(e.dir)
	r := open(t, cfg)
	if got, err := r.List(t.Context()); err != nil || len(got) > 0 {
		t.Fatalf("List = %v, %v before there is a swarm", got, err)
	}
	cli("run", "--rm", "--network", "host", "--cap-add", "NET_ADMIN", runtimetest.Image, "ifconfig", "lo", "up") // the engine's network is its own
	cli("swarm", "init", "--advertise-addr", "127.0.0.1")
	create := func(id ci.AttemptID, more ...string) {
		mark := labels(cfg, id)
		cli(slices.Concat([]string{"secret", "create"}, mark, []string{"secret-" + string(id), "-"})...)
		cli(slices.Concat([]string{"config", "create"}, mark, []string{"config-" + string(id), "-"})...)
		cli(slices.Concat([]string{
			"service", "create", "--name", "service-" + string(id), "--no-resolve-image", "--secret", "secret-" + string(id),
			"--config", "config-" + string(id),
		}, mark, more, []string{runtimetest.Image, "sleep", "3600"})...)
	}
	create("mine")
	create("other", "--secret", "secret-mine", "--config", "config-mine")
	if got, err := r.List(t.Context()); err != nil || len(got) != 2 || !got["mine"].DockerSocket {
		t.Errorf("List = %+v, %v", got, err)
	}
	remove := func(want ...string) {
		t.Helper()
		err := r.Remove(t.Context(), runtime.Handle{Attempt: "mine", Runtime: docker.Name, DockerSocket: true})
		var left []string
		for _, kind := range []string{"config", "secret", "service"} {
			left = append(left, strings.Fields(cli(kind, "ls", "--format", "{{.Name}}"))...)
		}
		if tasks := cli("ps", "-a", "--filter", "name=service-mine", "--format", "{{.Names}}"); tasks != "" {
			left = append(left, tasks)
		}
		slices.Sort(left)
		if err != nil || !slices.Equal(left, want) {
			t.Errorf("Remove = %v, left are %q, want %q", err, left, want)
		}
	}
	left := []string{"config-mine", "config-other", "secret-mine", "secret-other", "service-other"}
	remove(left...)
	// A rollback of the service would need them again.
	cli("service", "update", "--detach", "--secret-rm", "secret-mine", "--config-rm", "config-mine", "service-other")
	remove(left...)
	if got := cli("secret", "inspect", "--format", "{{.Spec.Labels}}", "secret-mine"); got != "map[]" {
		t.Errorf("a secret that another service used has the labels %s", got)
	}
}
