package dockerproxy

import (
	"crypto/rand"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// buildDir creates a directory with a Dockerfile and a large file beside it.
func buildDir(t *testing.T, dockerfile string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range map[string]string{"Dockerfile": dockerfile, "large": strings.Repeat(rand.Text(), 1<<15)} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestBuild(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	parent := open(t, Config{CgroupParent: "/slipway-test-" + b.Attempt})
	t.Cleanup(parent.sweep)
	t.Cleanup(func() { // the engine does not remove the cgroups that it creates
		groups, _ := filepath.Glob("/sys/fs/cgroup/*/slipway-test-" + b.Attempt)
		for _, g := range append(groups, "/sys/fs/cgroup/slipway-test-"+b.Attempt) {
			_ = os.Remove(g)
		}
	})
	for name, tt := range map[string]struct {
		bed        *fixture
		kit        string
		dockerfile string
	}{
		"classic":                 {b, "0", "FROM " + testImage + "\nCOPY large /large\nRUN wc -c </large >/size && cat /proc/self/cgroup\n"},
		"classic, cgroup":         {parent, "0", "FROM " + testImage + "\nCOPY large /large\nRUN grep -q slipway-test- /proc/self/cgroup && wc -c </large >/size\n"},
		"BuildKit":                {b, "1", "FROM " + testImage + "\nCOPY large /large\nRUN wc -c </large >/size\n"},
		"BuildKit with its cache": {b, "1", "FROM " + testImage + "\nCOPY large /large\nRUN --mount=type=cache,target=/c touch /c/x && wc -c </large >/size\n"},
	} {
		t.Run(name, func(t *testing.T) {
			b, dir := tt.bed.with(t), buildDir(t, tt.dockerfile)
			tag := "slipway-test/dp-" + strings.ToLower(rand.Text())
			t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", tag).Run() })
			cmd := b.command("docker", "build", "--no-cache", "-t", tag, dir)
			if tt.kit == "1" {
				// Debian's CLI includes the BuildKit client; newer ones need a plugin.
				cmd = b.command(needs.Program(t, "/usr/bin/docker"), "build", "--progress=plain", "-t", tag, dir)
			}
			cmd.Env = append(cmd.Env, "DOCKER_BUILDKIT="+tt.kit)
			out := b.output(cmd)
			if got := b.docker("run", "--rm", tag, "cat", "/size"); got != "851968" {
				t.Errorf("the built image says %q\n%s", got, out)
			}
			if got := b.docker("inspect", "-f", "{{.Config.Labels}}", tag); strings.Contains(got, b.Attempt) {
				t.Errorf("the image has our labels, which spoil the cache: %s", got)
			}
		})
	}
}

// A classic build's containers have no label by which cleanup could find them.
func TestBuildLeavesNoContainer(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	for name, tt := range map[string]struct{ rm, run string }{
		"a build that fails":       {"--rm=true", "exit 3"},
		"a client that keeps them": {"--rm=false", "true"},
	} {
		mark := strings.ToLower(rand.Text())
		tag := "slipway-test/dp-" + mark
		t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", tag).Run() })
		cmd := b.command("docker", "build", "--no-cache", tt.rm, "-t", tag, buildDir(t, "FROM "+testImage+"\nRUN echo "+mark+"; "+tt.run+"\n"))
		cmd.Env = append(cmd.Env, "DOCKER_BUILDKIT=0")
		if out, err := cmd.CombinedOutput(); (err == nil) != (tt.run == "true") {
			t.Errorf("%s: %v\n%s", name, err, out)
		}
		for _, line := range strings.Split(b.docker("ps", "-a", "--no-trunc", "--format", "{{.ID}} {{.Command}}"), "\n") {
			if id, command, _ := strings.Cut(line, " "); strings.Contains(command, mark) {
				t.Errorf("%s leaves %s", name, line)
				_ = exec.Command("docker", "rm", "-f", id).Run()
			}
		}
	}
}

// An image committed from a labeled container must not pass the labels on to new containers.
func TestCommit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	tag := "slipway-test/dp-" + strings.ToLower(rand.Text())
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", tag).Run() })
	c := b.docker("run", "-d", "--label", "a=b", testImage, "true")
	b.docker("wait", c)
	b.docker("commit", "-c", "ENV X=y", c, tag)
	if got := b.docker("inspect", "-f", `{{.Config.Labels.a}} {{.Config.Env}} {{index .Config.Labels "io.slipway.attempt"}}`, tag); !strings.HasPrefix(got, "b ") || !strings.Contains(got, "X=y") || strings.Contains(got, b.Attempt) {
		t.Errorf("the committed image has %s", got)
	}
}
