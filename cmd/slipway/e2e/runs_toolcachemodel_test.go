//go:build e2e

package e2e

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http/cgi"
	"net/http/httptest"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// checkScript is a task that reports all that it sees. It fails with version 2 of the image or of the service.
const checkScript = `set -e
service=$(wget -qO- http://db:8000/version)
echo "<<$(cat source data /version | xargs) $service $MODE key=$KEY $(echo $KEY | md5sum)>>" | tee $1
test "$(cat /version)" != 2
test "$service" != 2
`

// modelTool is a project that runs checkScript, and declares the files source and data and the variable MODE.
type modelTool struct {
	name, script string
	hit          string // what the tool prints when it replays the task
	// pack is a shell command that prints the paths that the image needs. It can also put files into ./root.
	pack  string
	files map[string]string
}

const packGo = `goroot=$(cd "$(go env GOROOT)" && pwd -P); ln -s $goroot/bin/go root/bin/go; cd $goroot
	realpath VERSION go.env bin/go pkg/include pkg/tool/*/compile pkg/tool/*/asm pkg/tool/*/link pkg/tool/*/vet src/go.mod \
		$(find $(go list -deps -f 'src/{{.ImportPath}}' testing testing/internal/testdeps os/exec embed) src/runtime/cgo -maxdepth 1 -type f ! -name '*_test.go')`

var goModel = modelTool{"go", "go telemetry off; go test -trimpath -vet=off '-gcflags=all=-N -l -dwarf=false' -v ./...", "(cached)", packGo, map[string]string{
	"go.mod": "module tiny\ngo 1.24\n",
	"check_test.go": `package tiny
import ("embed"; "os"; "os/exec"; "testing")
//go:embed source data
var inputs embed.FS
func TestCheck(t *testing.T) {
	inputs.ReadFile(os.Getenv("MODE"))
	out, err := exec.Command("/bin/sh", "check.sh").CombinedOutput()
	t.Log(string(out))
	if err != nil { t.Fail() }
}`,
	"files/files_test.go": `package files
import ("os"; "testing")
func TestData(t *testing.T) {
	data, _ := os.ReadFile("../data")
	t.Logf("<<read %q>>", data)
}`,
}}

// The image has no Node.js, so a script stands in for npm.
var turboModel = modelTool{
	"turbo", "turbo run check; cat result", "cache hit",
	`cp $TOOLS root/bin/turbo; printf '#!/bin/sh\nsh check.sh result\n' >root/bin/npm; chmod +x root/bin/*`,
	map[string]string{
		"package.json":      `{"name": "tiny", "packageManager": "npm@10.0.0", "scripts": {"check": "sh check.sh result"}}`,
		"package-lock.json": `{"name": "tiny", "lockfileVersion": 3, "packages": {}}`,
		"turbo.json":        `{"tasks": {"check": {"inputs": ["source", "data"], "env": ["MODE"], "passThroughEnv": ["KEY"], "outputs": ["result"]}}}`,
	},
}

// packLinked adds the C library, which conda-forge's programs take from the host, and those of the named programs.
func packLinked(paths, programs string) string {
	return fmt.Sprintf(`echo %s; for p in $(which bash %s); do cp $p root/bin/; ldd $p | grep -o '/[^ ]*' | xargs cp -L --parents -t root; done
		cp -L --parents -t root /lib/*-linux-gnu/lib{dl.so.2,rt.so.1,m.so.6,pthread.so.0,util.so.1,resolv.so.2,gcc_s.so.1}`, paths, programs)
}

func longModels() []modelTool {
	bazel := maps.Clone(cachedTool("bazel").files)
	bazel["BUILD"] = "load(':check.bzl', 'check')\ncheck(name = 'check', inputs = ['check.sh', 'source', 'data'])"
	bazel["check.bzl"] = `def run(ctx):
    out = ctx.actions.declare_file("result")
    ctx.actions.run(executable = "/bin/sh", arguments = ["-c", "KEY=$(cat /tmp/key) sh check.sh " + out.path],
        inputs = ctx.files.inputs, outputs = [out], use_default_shell_env = True)
    return DefaultInfo(files = depset([out]))
check = rule(run, attrs = {"inputs": attr.label_list(allow_files = True)})`
	return []modelTool{
		{"nx", "ln -s $TOOLS/npm/node_modules .; nx run tiny:check; cat result", "[remote cache]", packLinked("$TOOLS/npm", "node"), map[string]string{
			"package.json": `{"name": "tiny"}`,
			"nx.json":      `{"analytics": false, "neverConnectToCloud": true}`,
			"project.json": `{"name": "tiny", "targets": {"check": {"command": "sh check.sh result", "cache": true,
				"inputs": ["{workspaceRoot}/source", "{workspaceRoot}/data", {"env": "MODE"}], "outputs": ["{workspaceRoot}/result"]}}}`,
		}},
		{"gradle", "gradle --no-daemon --warning-mode=fail probe; cat result", "FROM-CACHE", packLinked("$TOOLS/conda", ""), map[string]string{
			"settings.gradle": "rootProject.name = 'tiny'",
			"build.gradle": `tasks.register('probe', Exec) {
				commandLine 'sh', 'check.sh', 'result'
				inputs.files('source', 'data').withPathSensitivity(PathSensitivity.RELATIVE)
				inputs.property('mode', System.getenv('MODE'))
				outputs.file('result')
				outputs.cacheIf { true }
			}`,
		}},
		{
			"bazel", "echo $KEY >/tmp/key; USER=root bazel --batch build --action_env=MODE --spawn_strategy=local :check; cat bazel-bin/result",
			"1 remote cache hit", packLinked("$TOOLS/conda", ""), bazel,
		},
		{
			"sccache", `sh check.sh seen >/dev/null; echo "const char *seen = \"$(cat seen)\";" >a.c; sccache gcc -B/bin -nostdinc -c a.c -o a.o; ` +
				"strings a.o; sccache --show-stats",
			"Cache hits (C/C++)", packLinked("$TOOLS/conda", "gcc as $(gcc -print-prog-name=cc1)"),
			map[string]string{},
		},
	}
}

// buildVersions builds the tags 0 to 2 of an image, which differ in the file /version, and returns its name.
func buildVersions(t *testing.T, pack, tools string) string {
	t.Helper()
	name := "localhost/model-" + strings.ToLower(id.New())
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", name+":base", name+":0", name+":1", name+":2").Run() })
	build := exec.Command("bash", "-ec", `TOOLS=$1; mkdir -p root/bin empty; paths=$(set -e; eval "$2"); tar -cf files.tar /etc/hostname $paths
		printf 'FROM %s\nADD files.tar /\nCOPY root /\nLABEL name=%s\n' $3 $0 >Dockerfile; docker build -q -t $0:base .
		cd empty; printf 'FROM %s\nCOPY version /\n' $0:base >Dockerfile
		for v in 0 1 2; do echo $v >version; docker build -q -t $0:$v .; done`, name, tools, pack, busybox)
	build.Dir = t.TempDir()
	out, err := build.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return name
}

// The kinds of edits. A project has a version from 0 to 2 of each. Those from editBranch on cannot change a result.
const (
	editSource = iota
	editData
	editImage
	editService
	editVariable
	editSecret // version 0 is no secret
	editBranch // version 0 is the protected branch
	editHost
	editKinds
)

type (
	modelVersions [editKinds]int
	modelInputs   [editBranch]int
)

// toolModel runs the versions of one project.
type toolModel struct {
	*fleet
	tool                  modelTool
	tools, image, service string
	code                  *repo
	url                   string
	hosts                 [3]string
	expected              map[modelInputs]string
}

var reported = regexp.MustCompile(`<<.*>>`)

// run returns the verdict with all that the task has reported, and the log.
func (m *toolModel) run(v modelVersions, host string, flags ...string) (result, log string) {
	m.t.Helper()
	secrets := ""
	if v[editSecret] != 0 {
		secrets = fmt.Sprintf(", secrets: { KEY: KEY%d }", v[editSecret])
	}
	// The tags move, so only the digests tell the images apart.
	for name, version := range map[string]int{m.image: v[editImage], m.service: v[editService]} {
		out, err := exec.Command("docker", "tag", fmt.Sprint(name, ":", version), name+":base").CombinedOutput()
		if err != nil {
			m.t.Fatalf("%v: %s", err, out)
		}
	}
	workflow := fmt.Sprintf(toolWorkflow, m.tool.name, m.tools, "/bin:/usr/bin", "/root") + fmt.Sprintf(`  MODE: mode%d
steps:
  - { id: s, image: "%s:base", timeout: 9m, tags: { host: %s }, run: %q %s,
      services: [{ id: db, image: "%s:base", command: [httpd, -f, -p, "8000", -h, /], ready: { tcp: 8000 } }] }
`, v[editVariable], m.image, host, m.tool.script, secrets, m.service)
	branch := []string{"main", "one", "two"}[v[editBranch]]
	m.code.git("checkout", "-qB", branch)
	m.code.commit(map[string]string{
		".slipway/ci.yaml": workflow, "check.sh": checkScript, "source": fmt.Sprintln(v[editSource]), "data": fmt.Sprintln(v[editData]),
	})
	m.code.git("checkout", "-q", "main")
	var started runJSON
	m.must(append([]string{"run", "ci", "--repo", m.url, "--ref", branch, "-o", "json"}, flags...)...).decode(m.t, &started)
	// On a busy machine, compiling without a cache outlasts a single wait. The step has its own timeout.
	m.do("runs", "watch", started.ID, "--timeout", "9m")
	r := m.wait(started.ID)
	log = m.allLogs(r)
	lines := reported.FindAllString(log, -1)
	slices.Sort(lines)
	return fmt.Sprint(r.State, " ", slices.Compact(lines)), log
}

// withoutCache returns the result of --no-cache on a new host. Another repository receives its entries.
func (m *toolModel) withoutCache(v modelVersions) string {
	m.t.Helper()
	inputs := modelInputs(v[:])
	if m.expected[inputs] != "" {
		return m.expected[inputs]
	}
	h := m.dockerHost("new-" + strings.ToLower(id.New()))
	defer h.end(syscall.SIGTERM)
	other := *m
	other.link()
	result, log := other.run(v, h.name, "--no-cache")
	fails := v[editImage] == 2 || v[editService] == 2
	if strings.HasPrefix(result, "passed [<<") == fails {
		m.t.Fatalf("versions %v without the cache:\n%s", v, log)
	}
	m.expected[inputs] = result
	return result
}

func (m *toolModel) link() {
	m.code = m.newRepo(m.tool.files)
	server := httptest.NewServer(&cgi.Handler{
		Path: needs.Program(m.t, "git"), Args: []string{"http-backend"}, Env: []string{"GIT_PROJECT_ROOT=" + m.code.dir, "GIT_HTTP_EXPORT_ALL=1"},
	})
	m.t.Cleanup(server.Close)
	m.url = server.URL + "/.git"
	m.must("repo", "link", m.url)
}

// checkToolModel applies each kind of edit in each round, in a random order. It undoes an edit that fails the task.
func checkToolModel(t *testing.T, tool modelTool, tools string, rounds int) {
	needs.Image(t, busybox)
	m := &toolModel{tool: tool, tools: tools, hosts: [3]string{"a", "b", "c"}, expected: map[modelInputs]string{}}
	m.image = buildVersions(t, tool.pack, tools)
	m.service = buildVersions(t, "", "")
	m.fleet = startFleet(t)
	m.link()
	for _, name := range m.hosts {
		m.dockerHost(name)
	}
	m.feed("hidden-first-value", "secret", "set", "KEY1")
	m.feed("hidden-second-value", "secret", "set", "KEY2")
	type storedResult struct {
		inputs    modelInputs
		protected bool
	}
	stored := map[storedResult]bool{}
	check := func(v modelVersions) (passed bool, log string) {
		got, log := m.run(v, m.hosts[v[editHost]])
		want := m.withoutCache(v)
		if got != want || strings.Contains(log, "hidden-") {
			t.Fatalf("versions %v: got %s, want %s\n%s", v, got, want, log)
		}
		own := storedResult{modelInputs(v[:]), v[editBranch] == 0}
		available := stored[own] || stored[storedResult{own.inputs, true}]
		if available && !strings.Contains(log, tool.hit) {
			t.Fatalf("versions %v have passed before, but missed:\n%s", v, log)
		}
		stored[own] = strings.HasPrefix(got, "passed")
		return stored[own], log
	}
	current := modelVersions{editSecret: 1}
	check(current)
	m.awaitWorkspaces(m.path(m.hosts[0]))
	_, log := check(current)
	if tool.name == "go" && strings.Count(log, tool.hit) < 2 {
		t.Errorf("the test that reads a file is not cached:\n%s", log)
	}
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	for range rounds {
		kinds := random.Perm(editKinds)
		if tool.name == "go" && !testkit.Full() {
			// Each edit compiles the standard library again. In the short form, Turborepo covers the other kinds.
			kinds = []int{editData}
		}
		for _, kind := range kinds {
			next := current
			next[kind] = (current[kind] + 1 + random.IntN(2)) % 3
			passed, log := check(next)
			ofConditions := kind == editImage || kind == editService || kind == editSecret
			explained := strings.Contains(log, tool.hit) || strings.Contains(log, "a stored result does not apply")
			if ofConditions && !explained && tool.name != "sccache" { // its own key has changed
				t.Errorf("versions %v: the log does not explain the miss:\n%s", next, log)
			}
			if passed {
				current = next
			}
		}
	}
}

func toolModelRounds() int {
	if testkit.Full() {
		return 2
	}
	return 1
}

// After each edit, the verdict, the outputs and the visible secrets are those of --no-cache on a new host.
//
//test:suite e2e tool-caches
//test:long
func TestE2EToolCacheMatchesNoCacheGo(t *testing.T) {
	t.Parallel()
	checkToolModel(t, goModel, "/none", toolModelRounds())
}

//test:suite e2e tool-caches
func TestE2EToolCacheMatchesNoCacheTurbo(t *testing.T) {
	t.Parallel()
	checkToolModel(t, turboModel, needs.Cached(t, "turbo-2.11.14", ".ci/install/turbo"), toolModelRounds())
}

//test:suite tool-caches
//test:long
func TestE2EToolCacheMatchesNoCacheOthers(t *testing.T) {
	tools := needs.Cached(t, "build-tools-2", ".ci/install/build-tools")
	for _, tool := range longModels() {
		t.Run(tool.name, func(t *testing.T) { checkToolModel(t, tool, tools, 1) })
	}
}
