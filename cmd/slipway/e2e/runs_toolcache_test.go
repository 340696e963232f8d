//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
)

// toolResult is the last step of a run with one tool cache.
type toolResult struct {
	Hits, Misses    float64
	HitBytes        float64 `json:"hit_bytes"`
	DownloadedBytes float64 `json:"downloaded_bytes"`
	UploadedBytes   float64 `json:"uploaded_bytes"`

	log    string
	output string // its lines that start with "output"
}

var outputLine = regexp.MustCompile(`(?m)^output .+`)

func (f *fleet) toolResult(run string) (res toolResult) {
	f.t.Helper()
	r := f.wait(run)
	log := f.allLogs(r)
	if r.State != "passed" {
		f.t.Fatalf("the run has %s:\n%s", r.State, log)
	}
	step := r.Steps[len(r.Steps)-1]
	for _, use := range step.last(f.t).ToolCaches {
		res = use
	}
	res.log = log
	res.output = strings.Join(outputLine.FindAllString(f.rawLog(run+"/"+step.ID), -1), "\n")
	return res
}

// startIn submits a workflow with the repository's current commit.
func (f *fleet) startIn(code *repo, yaml string, flags ...string) string {
	f.t.Helper()
	code.commit(map[string]string{".slipway/workflow.yaml": yaml + "\n# " + id.New()})
	var r runJSON
	f.in(code.dir, append([]string{"run", "--local", "-o", "json"}, flags...)...).decode(f.t, &r)
	return r.ID
}

func stepsOn(host, script string) string {
	return fmt.Sprintf("steps: [{ id: s, executor: process, timeout: 5m, tags: { host: %s }, run: %q }]", host, script)
}

func (h *host) gateway() int {
	files, _ := filepath.Glob("/proc/[0-9]*/cmdline")
	for _, file := range files {
		words, _ := os.ReadFile(file)
		if strings.Contains(string(words), "\x00gate\x00--dir\x00"+h.dir+"\x00") {
			pid, _ := strconv.Atoi(filepath.Base(filepath.Dir(file)))
			return pid
		}
	}
	h.f.t.Fatalf("%s has no gateway", h.name)
	return 0
}

var tinyGoProject = map[string]string{
	"go.mod":     "module tiny\ngo 1.24\n",
	"main.go":    "package main\nimport \"tiny/lib\"\nfunc main() { println(\"output\", lib.Answer()) }\n",
	"lib/lib.go": "package lib\nfunc Answer() int { return 42 }\n",
}

// buildLibrary does not need the runtime compiled.
const buildLibrary = "go telemetry off; go build -trimpath -o lib.a ./lib; echo output $(sha256sum lib.a); rm lib.a; "

// goImageContext returns the build context of an image that can compile Go programs without imports.
func goImageContext(t testing.TB) string {
	t.Helper()
	dir := t.TempDir()
	pack := exec.Command("sh", "-ec", `cd "$(go env GOROOT)"
		tar -chf "$0/go.tar" VERSION go.env bin/go pkg/include pkg/tool/*/compile pkg/tool/*/asm pkg/tool/*/link src/go.mod \
			$(find $(go list -deps -f 'src/{{.ImportPath}}' runtime) src/runtime/cgo -maxdepth 1 -type f ! -name '*_test.go')
		printf 'FROM `+busybox+`\nADD go.tar /go\nENV PATH=/bin:/go/bin GOROOT=/go HOME=/dev/shm TMPDIR=/dev/shm\nUSER 1000\n' >"$0/Dockerfile"`, dir)
	out, err := pack.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return dir
}

// pushGoImage gives a tenant an image whose user is not root, with as much of Go as a program without imports needs.
func (f *fleet) pushGoImage(tenant string) string {
	f.t.Helper()
	dir := goImageContext(f.t)
	f.passes(fmt.Sprintf(`steps: [{ executor: process, docker: host, timeout: 5m,
  run: 'image=$SLIPWAY_REGISTRY/go:1; docker build -q -t $image %s; docker --config $SLIPWAY_REGISTRY_CONFIG push -q $image; docker rmi $image' }]`, dir), "--tenant", tenant)
	return ci.RegistryHost + "/" + tenant + "/go:1"
}

// A restricted tenant's container without a network builds on one host, and its next step hits on another.
func TestE2EToolCacheInContainers(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	f.must("tenant", "create", "shop", "--grant", "host_access")
	image := f.pushGoImage("shop")
	f.must("tenant", "revoke", "shop", "host_access")
	f.dockerHost("one")
	f.dockerHost("two")
	code := f.newRepo(tinyGoProject)
	around := "network: none"
	run := func(host, tools, script string) toolResult {
		return f.toolResult(f.startIn(code, fmt.Sprintf("steps: [{ id: s, image: %q, %s, timeout: 9m, tags: { host: %s }, tool_cache: %s, run: %q }]",
			image, around, host, tools, script), "--tenant", "shop"))
	}
	const build = "go telemetry off; go build -trimpath -buildvcs=false; ./tiny 2>&1; echo output $(sha256sum tiny); "
	plain := run("one", "[]", build)
	cold := run("one", "go", build)
	warm := run("two", "go", "export GOFLAGS=-v; "+build+"grep '/.slipway/toolcache [a-z0-9]* ro' /proc/mounts")
	if cold.Hits != 0 || warm.Hits < 20 || warm.DownloadedBytes == 0 || strings.Contains(warm.log, "internal/abi") {
		t.Errorf("cold: %+v\non the other host: %+v", cold, warm)
	}
	if !strings.HasPrefix(plain.output, "output 42\n") || cold.output != plain.output || warm.output != plain.output {
		t.Errorf("without a cache %q, cold %q, warm %q", plain.output, cold.output, warm.output)
	}
	run("one", "nx", nxPut("through the relay"))
	got := run("two", "nx", nxGet)
	if got.output != "output through the relay" {
		t.Errorf("%+v", got)
	}
	f.dockerHost("three")
	f.feed("a-hidden-value", "secret", "set", "KEY", "--tenant", "shop")
	around = fmt.Sprintf("secrets: [KEY], services: [{ id: db, image: %q, command: [sleep, 9m] }]", image)
	got = run("three", "go", "export GOFLAGS=-v; "+build)
	if got.output != plain.output || strings.Contains(got.log, "internal/abi") || strings.Contains(got.log, "tiny/lib") {
		t.Errorf("with a service and a secret: %+v", got)
	}
}

// nxPut and nxGet use one entry with BusyBox, whose wget cannot PUT.
func nxPut(text string) string {
	return fmt.Sprintf(`url=${NX_SELF_HOSTED_REMOTE_CACHE_SERVER#http://127.0.0.1:}; `+
		`printf 'PUT /%%s/v1/cache/1 HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s' ${url#*/} | nc 127.0.0.1 ${url%%%%/*}; `, len(text), text)
}

const nxGet = "echo output $(wget -qO- $NX_SELF_HOSTED_REMOTE_CACHE_SERVER/v1/cache/1 || echo miss); "

// `go run` and `go test` wait for their programs after an interrupt, but only while the helper is alive.
func TestE2EToolCacheHelperSurvivesAnInterrupt(t *testing.T) {
	t.Parallel()
	startFleet(t, noDocker()).passes(`steps:
  - executor: process
    timeout: 5m
    tool_cache: go
    run: |
      {
        until test -s answers; do sleep 0.1; done
        kill -INT $(cat pid)
        echo '{"ID":1,"Command":"get"}'
      } | sh -c 'echo $$ >pid; eval exec $GOCACHEPROG' >answers
      grep Miss answers
`)
}

func TestE2EToolCacheInProcesses(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	f.kit(f.path("one"))
	f.kit(f.path("two"))
	one := f.host("one", f.path("one"), true)
	two := f.host("two", f.path("two"), true)
	code := f.newRepo(tinyGoProject)
	start := func(host, script string, flags ...string) string {
		return f.startIn(code, "tool_cache: go\nenv: { GOFLAGS: -v }\n"+stepsOn(host, script), flags...)
	}
	check := func(what, run string, compiles bool) toolResult {
		t.Helper()
		res := f.toolResult(run)
		if strings.Contains(res.log, "tiny/lib") != compiles || strings.Contains(res.log, "warning") {
			t.Errorf("%s: want a compilation: %t\n%s", what, compiles, res.log)
		}
		return res
	}
	pause := func(name string) string {
		return "echo waiting; until test -e " + filepath.Join(f.DataDir, "agent", name) + "; do sleep 0.1; done; "
	}

	run := start("one", pause("killed")+buildLibrary+"touch "+f.path("built"))
	f.awaitLog(run+"/s", "waiting")
	one.end(syscall.SIGKILL)
	f.touch("killed")
	f.eventually("the step builds without its agent", func() bool {
		_, err := os.Stat(f.path("built"))
		return err == nil
	})
	one.start(true)
	cold := check("a restart of the agent", run, true)
	warm := check("another host", start("two", buildLibrary), false)
	if cold.UploadedBytes == 0 || warm.output != cold.output || !strings.Contains(warm.log, fmt.Sprint("tool cache go: hits ", warm.Hits)) {
		t.Errorf("cold: %+v\nwarm: %+v", cold, warm)
	}

	run = start("two", pause("crashed")+buildLibrary)
	f.awaitLog(run+"/s", "waiting")
	_ = syscall.Kill(two.gateway(), syscall.SIGKILL)
	f.touch("crashed")
	if f.toolResult(run).output != cold.output {
		t.Error("the output differs after a crash of the gateway")
	}

	check("--no-cache", start("two", buildLibrary, "--no-cache"), true)
	f.must("tenant", "create", "other", "--grant", "host_access")
	check("another tenant", start("two", buildLibrary, "--tenant", "other"), true)
	listed := f.must("cache", "ls").stdout
	if strings.Count(listed, "tool:go") != 3 || !strings.Contains(listed, "(bucket)") {
		t.Errorf("cache ls:\n%s", listed)
	}
	f.must("cache", "rm", "tool:go")
	f.do("cache", "rm", "tool:go").want(t, 5, "no cache")
	check("after cache rm", start("two", buildLibrary), true)
	check("the other tenant after cache rm", start("one", buildLibrary, "--tenant", "other"), false)
}

// The jobs of a link share entries downwards only.
func TestE2EToolCacheOfActionsJobs(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t)
	workflow := func(mode, script string) map[string]string {
		job := fmt.Sprintf(" { job: { runs-on: ubuntu-latest, cache-mode: %s, steps: [run: %q] } }", mode, script)
		return map[string]string{".github/workflows/ci.yml": actionsWorkflow(job)}
	}
	code := f.newRepo(workflow("write", "true"))
	f.do("repo", "link", code.dir, "--tool-cache", "nx").want(t, 2)
	f.do("repo", "link", code.dir, "--actions", "--tool-cache", "maven").want(t, 2)
	f.must("repo", "link", code.dir, "--actions", "--tool-cache", "nx")
	f.must("repo", "link", code.dir) // keeps the setting
	for i, c := range []struct{ branch, mode, want string }{
		{"main", "read", "miss"},
		{"main", "write", "miss"},
		{"topic", "write", "main1"},
		{"main", "write", "main1"},
		{"topic", "write", "topic2"},
		{"topic", "write-only", "miss"},
	} {
		code.git("checkout", "-qB", c.branch)
		code.commit(workflow(c.mode, nxGet+nxPut(fmt.Sprint(c.branch, i))))
		code.git("checkout", "-q", "main")
		var r runJSON
		f.must("run", ".github/workflows/ci.yml", "--repo", code.dir, "--ref", c.branch, "-o", "json").decode(t, &r)
		got := f.toolResult(r.ID)
		if got.output != "output "+c.want {
			t.Errorf("run %d, %+v:\n%s", i, c, got.log)
		}
	}
	if strings.Contains(f.must("repo", "link", code.dir, "--tool-cache=").stdout, "tool caches") {
		t.Error("the setting cannot be removed")
	}
}

// A job shares no result with one that has set up another toolchain or service, or has obtained other secrets.
func TestE2EToolCacheConditionsOfJobs(t *testing.T) {
	t.Parallel()
	f := startActionsFleet(t)
	f.must("tenant", "create", "shop", "--grant", "host_access")
	f.seed()
	f.feed("a-hidden-value", "secret", "set", "KEY", "--tenant", "shop")
	code := f.newRepo(map[string]string{"README": ""})
	f.must("repo", "link", code.dir, "--actions", "--tool-cache", "nx", "--tenant", "shop")
	const maskToken = `echo "::add-mask::$(printf x-access-token:$ACTIONS_RUNTIME_TOKEN | base64 -w0)"`
	for _, c := range []struct{ name, keys, before, want, says string }{
		{"first", "", "true", "miss", ""},
		{"the mask of actions/checkout", "", maskToken, "first", ""},
		{"a matrix", "strategy: { matrix: { node: [20] } },", "true", "miss", "the matrix differs"},
		{"a setup action", "", "echo /opt/tool/20/bin >>$GITHUB_PATH", "miss", "GITHUB_PATH differs"},
		{"a secret", `env: { KEY: "${{ secrets.KEY }}" },`, "true", "miss", "without secret KEY"},
		{"a fetched secret", "", "echo ::add-mask::from-a-vault", "miss", "add-mask"},
		{"the same fetched secret", "", "echo ::add-mask::from-a-vault", "a fetched secret", ""},
		{"the token", `env: { T: "${{ github.token }}" },`, "true", "miss", "without secret GITHUB_TOKEN"},
		{"the token in a file", "", "echo ${{ github.token }} >token", "miss", "secret GITHUB_TOKEN differs"},
		{"a service", "services: { db: { image: '" + shopBase + "', command: sleep 9m } },", "true", "miss", "the image of service db differs"},
	} {
		job := fmt.Sprintf(" { job: { runs-on: ubuntu-latest, %s steps: [run: %q, run: %q] } }", c.keys, c.before, nxGet+nxPut(c.name))
		code.git("checkout", "-qB", "topic") // a protected run cannot use the seeded image
		code.commit(map[string]string{".github/workflows/ci.yml": actionsWorkflow(job)})
		code.git("checkout", "-q", "main")
		var r runJSON
		f.must("run", ".github/workflows/ci.yml", "--repo", code.dir, "--ref", "topic", "--tenant", "shop", "-o", "json").decode(t, &r)
		got := f.toolResult(r.ID)
		if got.output != "output "+c.want || !strings.Contains(got.log, c.says) {
			t.Errorf("%s:\n%s", c.name, got.log)
		}
	}
}

// Process steps have the same image, so other things tell their toolchains apart.
func TestE2EToolCacheConditionsOfProcesses(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	code := f.newRepo(map[string]string{"v20/node": "#!/bin/sh\necho 20", "v22/node": "#!/bin/sh\necho 22"})
	const entry = " $TURBO_API/v8/artifacts/1"
	const withToken = "id_tokens: { T: { audience: vault } },"
	for _, c := range []struct{ name, keys, node, want, says string }{
		{"first", "", "v20", "miss", ""},
		{"another variable", "env: { BUILD: two },", "v20", "first", ""},
		{"the script selects another Node.js", "", "v22", "miss", "the program node differs"},
		{"a matrix", "matrix: { zone: [utc] },", "v22", "miss", "matrix value zone differs"},
		{"tags", "tags: { os: linux },", "v22", "miss", "tags differs"},
		{"an ID token", withToken, "v22", "miss", "has an ID token"},
		{"another ID token", withToken, "v22", "miss", "has an ID token"},
		{"back", "", "v20", "another variable", "tool cache nx: not used: Nx ran no"},
	} {
		script := fmt.Sprintf("chmod +x */node; PATH=$PWD/%s:$PATH; echo output $(curl -fs%s || echo miss); curl -fs -X PUT -d '%s'%[2]s", c.node, entry, c.name)
		got := f.toolResult(f.startIn(code, fmt.Sprintf("steps: [{ id: s, executor: process, timeout: 5m, tool_cache: [nx, turbo], %s run: %q }]", c.keys, script)))
		if got.output != "output "+c.want || !strings.Contains(got.log, c.says) {
			t.Errorf("%s:\n%s", c.name, got.log)
		}
	}
}

func TestE2ECacheRemovalOfOneRepository(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	files := map[string]string{".slipway/ci.yaml": `steps:
  - id: s
    executor: process
    timeout: 5m
    tool_cache: turbo
    cache: { path: kept, key: tools-1, restore: [tools-], remote: true }
    run: |
      echo output has $(ls kept/) $(curl -fs $TURBO_API/v8/artifacts/1)
      touch kept/file
      curl -fs -X PUT -d entry $TURBO_API/v8/artifacts/1
`}
	check := func(code *repo, want string) {
		t.Helper()
		var r runJSON
		f.must("run", "ci", "--repo", code.dir, "--ref", "main", "-o", "json").decode(t, &r)
		got := f.toolResult(r.ID)
		if got.output != "output "+want {
			t.Errorf("want %q:\n%s", want, got.log)
		}
	}
	api := f.newRepo(files)
	web := f.newRepo(files)
	for _, code := range []*repo{api, web} {
		f.must("repo", "link", code.dir)
		check(code, "has")
		f.eventually("both caches are on the host and in the bucket", func() bool {
			var listed struct{ Caches []struct{ Repo string } }
			f.must("cache", "ls", "--repo", code.dir, "-o", "json").decode(t, &listed)
			return len(listed.Caches) == 4 && listed.Caches[0].Repo == code.dir
		})
	}
	f.do("cache", "rm", "tool:turbo", "--repo", "shop/unknown").want(t, 5, "no cache of shop/unknown")
	f.must("cache", "rm", "--prefix", "tool", "--repo", api.dir)
	listed := f.must("cache", "ls").stdout
	if strings.Contains(listed, api.dir) || strings.Count(listed, web.dir) != 4 {
		t.Errorf("cache ls:\n%s", listed)
	}
	check(api, "has")
	check(web, "has file entry")
	check(api, "has file entry")
}

// checkToolCacheInBucket has a tenant's only host write an entry, lose it, and find it through the bucket's index.
func checkToolCacheInBucket(f *fleet, h *host, tenant string) {
	f.t.Helper()
	const workflow = "steps: [{ id: %s, executor: process, timeout: 5m, tool_cache: turbo, run: 'curl -fsS %s $TURBO_API/v8/artifacts/1' }]"
	f.passes(fmt.Sprintf(workflow, "write", "-X PUT -d built"), "--tenant", tenant)
	err := os.RemoveAll(filepath.Join(h.dir, "toolcache"))
	if err != nil {
		f.t.Fatal(err)
	}
	f.passes(fmt.Sprintf(workflow, "read", ""), "--tenant", tenant)
}
