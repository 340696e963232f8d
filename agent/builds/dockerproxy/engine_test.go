package dockerproxy

import (
	"bufio"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// live returns a fixture in front of the real engine.
func live(t testing.TB) *fixture {
	t.Helper()
	needs.Program(t, "docker")
	needs.Image(t, testImage)
	b := open(t, Config{})
	t.Cleanup(b.sweep)
	return b
}

// attempt returns an object's attempt label, as reported by the engine.
func (b *fixture) attempt(kind, name string) string {
	b.t.Helper()
	format := `{{index .Labels "io.slipway.attempt"}}`
	if kind == "container" {
		format = `{{index .Config.Labels "io.slipway.attempt"}}`
	}
	return b.docker(kind, "inspect", "-f", format, name)
}

func TestRun(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	if got := b.docker("run", "--rm", testImage, "echo", "hello"); got != "hello" {
		t.Errorf("run says %q", got)
	}
	cmd := b.command("docker", "run", "--rm", "-i", testImage, "sh", "-c", "wc -c; echo done")
	cmd.Stdin = strings.NewReader(strings.Repeat("x", 3<<20))
	if got := strings.Fields(b.output(cmd)); len(got) != 2 || got[0] != "3145728" || got[1] != "done" {
		t.Errorf("run -i counts %v", got)
	}
	cmd = b.command("docker", "run", "--rm", testImage, "sh", "-c", "exit 7")
	if err := cmd.Run(); cmd.ProcessState.ExitCode() != 7 {
		t.Errorf("run with exit code 7: %v", err)
	}
	c := b.docker("create", "--label", "io.slipway.attempt=mine", "--label", "a=b", testImage, "true")
	if got := b.attempt("container", c); got != b.Attempt {
		t.Errorf("the container has label %q, want %q", got, b.Attempt)
	}
	if got := b.docker("inspect", "-f", "{{.Config.Labels.a}}", c); got != "b" {
		t.Errorf("the user's own label is %q", got)
	}
}

func TestLoad(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	file := filepath.Join(t.TempDir(), "image.tar")
	id := b.docker("image", "inspect", "-f", "{{.Id}}", testImage)
	for _, name := range []string{testImage, id} {
		b.docker("save", "-o", file, name)
		b.docker("load", "-i", file)
	}
	if diff := cmp.Diff(Images{testImage: "", id: ""}, b.Proxy.Images()); diff != "" {
		t.Errorf("(-want +got)\n%s", diff)
	}
}

// A second client attaches, executes, copies and follows.
func TestStreams(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	// Its input ends with that of the first client, which a detached run would not do.
	c := b.docker("create", "-i", "-a", "stdin", "-a", "stdout", testImage, "sh", "-c", "while read x; do echo got $x; done; echo end")
	b.docker("start", c)
	cmd := b.command("docker", "exec", "-i", c, "sh", "-c", "cat >/tmp/in; wc -c </tmp/in")
	cmd.Stdin = strings.NewReader(strings.Repeat("e", 100_000))
	if got := b.output(cmd); got != "100000" {
		t.Errorf("exec -i counts %s", got)
	}
	if got := b.docker("exec", c, "echo", "plain"); got != "plain" {
		t.Errorf("exec says %q", got)
	}

	dir := t.TempDir()
	file := filepath.Join(dir, "in")
	if err := os.WriteFile(file, []byte(strings.Repeat("cp", 1<<19)), 0o600); err != nil {
		t.Fatal(err)
	}
	b.docker("cp", file, c+":/tmp/there")
	b.docker("cp", c+":/tmp/there", dir+"/back")
	if back, err := os.ReadFile(dir + "/back"); err != nil || len(back) != 1<<20 {
		t.Errorf("cp brings back %d bytes, %v", len(back), err)
	}

	follow := b.command("docker", "logs", "-f", c)
	out, err := follow.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := follow.Start(); err != nil {
		t.Fatal(err)
	}
	attach := b.command("docker", "attach", c)
	in, err := attach.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	var attached strings.Builder
	attach.Stdout = &attached
	if err := attach.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewReader(out)
	for _, word := range []string{"one", "two"} {
		if _, err := io.WriteString(in, word+"\n"); err != nil {
			t.Fatal(err)
		}
		// Output arrives while the container is still running, so it was flushed immediately.
		if line, err := lines.ReadString('\n'); err != nil || line != "got "+word+"\n" {
			t.Fatalf("logs -f says %q, %v", line, err)
		}
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if rest, err := io.ReadAll(lines); err != nil || string(rest) != "end\n" {
		t.Errorf("logs -f ends with %q, %v", rest, err)
	}
	if err := follow.Wait(); err != nil {
		t.Errorf("logs -f: %v", err)
	}
	if err := attach.Wait(); err != nil || attached.String() != "got one\ngot two\nend\n" {
		t.Errorf("attach says %q, %v", attached.String(), err)
	}
}

func TestEvents(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	events := b.command("docker", "events", "--filter", "label=io.slipway.attempt="+b.Attempt, "--format", "{{.Type}} {{.Action}}")
	out, err := events.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := events.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	seen := make(chan bool, 1)
	b.tasks.Go("events", func(ctx context.Context) {
		for lines.Scan() {
			if lines.Text() == "container start" {
				seen <- true
				break
			}
		}
		_, _ = io.Copy(io.Discard, out)
	})
	// The client does not signal that it is listening, so generate events until it sees one.
	for heard := false; !heard; {
		b.docker("run", "--rm", testImage, "true")
		select {
		case heard = <-seen:
		case <-t.Context().Done():
			t.Fatal("no event came")
		default:
		}
	}
	// A client that is killed releases its stream.
	if err := events.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = events.Wait()
}

func TestNetworksAndVolumes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	b := live(t)
	name := "dp-" + id.New()
	network := b.docker("network", "create", "--label", "k=v", name)
	if got := b.attempt("network", network); got != b.Attempt {
		t.Errorf("network has label %q", got)
	}
	b.docker("volume", "create", name)
	c := b.docker("run", "-d", "--network", name, "-v", name+":/a", "-v", name+"-bind:/b", "-v", "/c",
		"--mount", "type=volume,src="+name+"-mount,dst=/d", "-v", "/var/run/docker.sock:/run/docker.sock", testImage, "sleep", "600")
	for _, v := range []string{name, name + "-bind", name + "-mount"} {
		if got := b.attempt("volume", v); got != b.Attempt {
			t.Errorf("volume %s has label %q", v, got)
		}
	}
	at := func(dir, container string) string {
		return b.docker("inspect", "-f", `{{range .Mounts}}{{if eq .Destination "`+dir+`"}}{{.Name}}{{end}}{{end}}`, container)
	}
	anonymous := at("/c", c)
	if got := b.attempt("volume", anonymous); got != b.Attempt {
		t.Errorf("nameless volume %q has label %q", anonymous, got)
	}
	borrower := b.docker("create", "--volumes-from", c+":ro", "-v", "/c", "-v", "/own", testImage)
	if got := at("/c", borrower); got != anonymous {
		t.Errorf("instead of the volume %s that is lent there is %q", anonymous, got)
	}
	if own := at("/own", borrower); b.attempt("volume", own) != b.Attempt {
		t.Errorf("the nameless volume %q beside volumes that are lent has no label", own)
	}
	b.docker("rm", borrower)
	if got := b.docker("inspect", "-f", `{{range .Mounts}}{{if eq .Type "bind"}}{{.Source}}{{end}}{{end}}`, c); got != b.Socket {
		t.Errorf("the container's socket is %q, want %q", got, b.Socket)
	}
	// The engine would have deleted an anonymous volume with its container, too.
	b.docker("rm", "-fv", c)
	if out, err := b.command("docker", "volume", "inspect", anonymous).CombinedOutput(); err == nil {
		t.Errorf("rm -v left the nameless volume: %s", out)
	}

	// An existing volume is used without being relabeled.
	theirs := open(t, Config{})
	t.Cleanup(theirs.sweep)
	theirs.docker("volume", "create", name+"-theirs")
	b.docker("volume", "create", name+"-theirs")
	b.docker("run", "--rm", "-v", name+"-theirs:/x", testImage, "true")
	if got := b.attempt("volume", name+"-theirs"); got != theirs.Attempt {
		t.Errorf("a volume that was there now has label %q", got)
	}

	stopped := b.docker("run", "-d", testImage, "true")
	b.docker("wait", stopped)
	other := theirs.docker("run", "-d", testImage, "true")
	theirs.docker("wait", other)
	filter := "label=io.slipway.attempt=" + b.Attempt
	if out := b.docker("container", "prune", "-f", "--filter", filter); !strings.Contains(out, stopped) || strings.Contains(out, other) {
		t.Errorf("prune with a filter says %s", out)
	}
	if out := b.docker("network", "prune", "-f", "--filter", filter); !strings.Contains(out, name) {
		t.Errorf("network prune says %s", out)
	}
}
