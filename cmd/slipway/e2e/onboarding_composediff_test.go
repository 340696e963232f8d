//go:build e2e

package e2e

import (
	"bytes"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// The containers of a converted project see what they see under `docker compose up`, except for what `slipway init` has listed.
//
//test:suite e2e chaos
//test:once
//test:long
func TestE2EComposeMatches(t *testing.T) {
	t.Parallel()
	const clients = "slipway-test/docker-clients:latest"
	needs.Image(t, clients)
	program := filepath.Join(t.TempDir(), "docker-compose")
	container := strings.TrimSpace(docker(t, "create", clients, "true"))
	t.Cleanup(func() { docker(t, "rm", container) })
	docker(t, "cp", container+":/usr/libexec/docker/cli-plugins/docker-compose", program)

	projects := uint64(1)
	deployments := 1
	if testkit.Full() {
		projects = 8
		deployments = 2 // the second finds the data of the first
	}
	for i := range projects {
		seed := testkit.Seed(t) + i
		t.Run(strconv.FormatUint(seed, 10), func(t *testing.T) { testComposeMatches(t, program, seed, deployments) })
	}
}

func testComposeMatches(t *testing.T, program string, seed uint64, deployments int) {
	f := startPageFleet(t)
	c := newComposeCase(seed, f.pushBusybox("default"))
	dir := &repo{f, f.path(c.name)}
	files := c.files()
	dir.write(files)
	var listed composeListing
	initialized := f.in(dir.dir, "init", "-o", "json")
	t.Logf("%s\n%s", strings.Join(strings.Fields(files["compose.yaml"]), " "), initialized.stdout)
	initialized.want(t, 0).decode(t, &listed)
	for _, file := range listed.Written {
		text, err := os.ReadFile(filepath.Join(dir.dir, file.Path))
		if err != nil || strings.Contains(string(text), composePrivate) {
			t.Fatalf("%s has a private value (%v):\n%s", file.Path, err, text)
		}
	}

	compose := func(args ...string) string {
		cmd := exec.Command(program, args...)
		cmd.Dir = dir.dir
		cmd.Env = append(os.Environ(), "BASE="+busybox, "DOCKER_BUILDKIT=0", "DOCKER_CONFIG="+filepath.Dir(program))
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("docker compose %v: %v\n%s%s", args, err, out, &stderr)
		}
		return string(out)
	}
	t.Cleanup(func() {
		compose("down", "--volumes") // --rmi deletes concurrently, which can fail for images with common layers
		for image := range strings.FieldsSeq(docker(t, "images", "--format", "{{.Repository}}", c.name+"-*")) {
			docker(t, "rmi", image)
		}
	})
	for range deployments {
		compose("up", "--detach", "--force-recreate", "--pull", "never")
		f.eventually("Compose's servers are healthy and its tasks have ended", func() bool {
			status := compose("ps", "--all", "--format", "{{.Status}}")
			return strings.Count(status, "(healthy)") == len(c.servers) && strings.Count(status, "Exited (0)") == len(c.tasks)
		})
		want := c.reports(func(service string, command ...string) string {
			return compose(append([]string{"exec", "-T", service}, command...)...)
		})
		f.in(dir.dir, "up").want(t, 0)
		got := c.reports(func(service string, command ...string) string {
			name := c.name + "-" + strings.ReplaceAll(service, "_", "-")
			return f.must(append([]string{"service", "exec", "dev", "--service", name, "--"}, command...)...).stdout
		})
		if want["web"]["host hub"] != "hub\n" || want["web"]["file /mnt/data/runs"] == "" || want["seed"]["variable B"] == "" {
			t.Fatalf("the reports under Compose are incomplete: %q", want)
		}
		for service := range want {
			listed.compare(t, service, want[service], got[service])
		}
	}
}

// reports returns the facts of each container. A fact that is reported twice has both values.
func (c *composeCase) reports(run func(service string, command ...string) string) map[string]map[string]string {
	reports := map[string]map[string]string{}
	add := func(service, text string) {
		reports[service] = map[string]string{}
		for line := range strings.Lines(text) {
			fact, value, _ := strings.Cut(line, "=")
			reports[service][fact] += value
		}
	}
	for _, name := range c.servers {
		add(name, run(name, append([]string{"sh", "/probe", "report"}, c.hosts...)...))
	}
	for _, name := range c.tasks {
		add(name, run("hub", "sh", "-c", "cat $0 && rm $0", "/tmp/task-"+name))
	}
	return reports
}

// composeListing is the output of `slipway init`.
type composeListing struct {
	Written []struct {
		Path  string
		Notes []string
	}
	Warnings []string
	Compose  struct {
		Omitted []struct{ Key, Reason string }
	}
}

func (l *composeListing) compare(t *testing.T, service string, want, got map[string]string) {
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, fact := range slices.Sorted(maps.Keys(all)) {
		kind, name, _ := strings.Cut(fact, " ")
		added := want[fact] == "" && kind == "variable" && l.addsVariable(service, name)
		lost := got[fact] == "" && l.loses(service, kind, name, want[fact])
		if got[fact] != want[fact] && !added && !lost {
			t.Errorf("%s: %s is %q, and %q under Compose; init has not listed that", service, fact, got[fact], want[fact])
		}
	}
}

// omits reports whether the omission of a key has a word.
func (l *composeListing) omits(key, word string) bool {
	for _, o := range l.Compose.Omitted {
		if o.Key == "services."+key && slices.Contains(strings.Fields(strings.ReplaceAll(o.Reason, ",", "")), word) {
			return true
		}
	}
	return false
}

func (l *composeListing) addsVariable(service, name string) bool {
	if strings.HasPrefix(name, "SLIPWAY_") {
		name = "SLIPWAY_*"
	}
	for _, file := range l.Written {
		if strings.Contains(strings.Join(file.Notes, "\n"), "the new variable "+name+",") {
			return true
		}
	}
	return l.omits("*.environment", name) || l.notes("", "its task "+service+" also gets these variables: ", name)
}

// notes reports whether a note on a service file lists a word after a prefix. Without a service, any file counts.
func (l *composeListing) notes(service, prefix, word string) bool {
	for _, file := range l.Written {
		if service != "" && !strings.HasSuffix("/"+file.Path, "/"+strings.ReplaceAll(service, "_", "-")+"/.slipway/service.yaml") {
			continue
		}
		for _, note := range file.Notes {
			list, found := strings.CutPrefix(note, prefix)
			if found && slices.Contains(strings.Split(list, ", "), word) {
				return true
			}
		}
	}
	return false
}

func (l *composeListing) loses(service, kind, name, value string) bool {
	if service == "migrate" {
		service = "web" // it runs with the mounts of that service
	}
	switch {
	case kind == "host" && value == service+"\n":
		return l.omits("*.networks", "itself")
	case kind == "host":
		return l.omits(service+".networks", name) || l.notes(service, "it reaches only its peers, and not these names: ", name)
	case kind == "file":
		return slices.ContainsFunc(l.Warnings, func(warning string) bool {
			return strings.HasPrefix(warning, service+": the service does not get") && strings.Contains(warning, " "+strings.TrimPrefix(name, "/mnt/")+";")
		})
	}
	return false
}
