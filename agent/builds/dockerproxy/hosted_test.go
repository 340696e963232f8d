package dockerproxy

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestHostedObjectsAreHidden(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	direct := func(args ...string) string { return b.output(exec.Command("docker", args...)) }
	// Every list and prune is limited to this label, since the engine has other users.
	own := "test=" + id.New()
	filter := "--filter=label=" + own
	hosted, plain := service.DockerPrefix+id.New(), "plain-"+id.New()
	ids := map[string]string{}
	for _, kind := range []string{"container", "network", "volume"} {
		for _, name := range []string{plain, hosted} {
			args := []string{kind, "create", "--label", own}
			if name == hosted {
				args = append(args, "--label", service.DockerLabel+"=owner")
			}
			if kind == "container" {
				args = append(args, "--pull", "never", "--name", name, testImage)
			} else {
				args = append(args, name)
			}
			ids[kind] = direct(args...)
			t.Cleanup(func() { _ = exec.Command("docker", kind, "rm", name).Run() })
		}
	}
	refused := func(args ...string) {
		t.Helper()
		if out, err := b.command("docker", args...).CombinedOutput(); err == nil || !strings.Contains(string(out), "slipway: ") {
			t.Errorf("docker %v: %v: %s", args, err, out)
		}
	}
	for kind, hostedID := range ids {
		list := []string{kind, "ls", filter}
		if kind == "container" {
			list = append(list, "-a")
		}
		if got := b.docker(list...); strings.Contains(got, hosted) || !strings.Contains(got, plain) {
			t.Errorf("%s list:\n%s", kind, got)
		}
		refused(kind, "rm", hosted)
		if kind != "volume" {
			refused(kind, "rm", hostedID[:12])
		}
		prune := b.command("docker", kind, "prune", "-f", filter, "--filter", "label!=keep")
		prune.Env = append(prune.Env, "DOCKER_API_VERSION=1.41") // later versions spare named volumes
		b.output(prune)
		if got := direct(list...); !strings.Contains(got, hosted) || strings.Contains(got, plain) {
			t.Errorf("%s list after a prune:\n%s", kind, got)
		}
	}
	for _, use := range []string{"--volume=" + hosted + ":/data", "--mount=source=" + hosted + ",target=/data", "--network=" + hosted, "--volumes-from=" + hosted} {
		refused("create", "--pull", "never", use, testImage)
	}
}
