//go:build e2e

package e2e

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// tinyProject has a script that creates out/result. hit is what the tool prints for a cache hit.
type tinyProject struct {
	name, script, hit string
	files             map[string]string
}

func cachedTool(name string) tinyProject {
	return cachedTools[slices.IndexFunc(cachedTools, func(p tinyProject) bool { return p.name == name })]
}

var cachedTools = []tinyProject{
	{"turbo", "turbo run build", "cache hit", map[string]string{
		"package.json":      `{"name": "tiny", "packageManager": "npm@10.0.0", "scripts": {"build": "mkdir out; sort input >out/result"}}`,
		"package-lock.json": `{"name": "tiny", "lockfileVersion": 3, "packages": {}}`,
		"turbo.json":        `{"remoteCache": {"signature": true}, "tasks": {"build": {"inputs": ["input"], "outputs": ["out/**"]}}}`,
	}},
	{"nx", "ln -s $TOOLS/npm/node_modules .; nx run tiny:build", "[remote cache]", map[string]string{
		"package.json": `{"name": "tiny"}`,
		"nx.json":      `{"analytics": false, "neverConnectToCloud": true}`,
		"project.json": `{"name": "tiny", "targets": {"build": {"command": "mkdir out; sort input >out/result", "cache": true,
			"inputs": ["{workspaceRoot}/input"], "outputs": ["{workspaceRoot}/out"]}}}`,
	}},
	{"gradle", "gradle --no-daemon compileJava; mkdir out; cp build/classes/java/main/A.class out/result", "FROM-CACHE", map[string]string{
		"settings.gradle":      "rootProject.name = 'tiny'",
		"build.gradle":         "plugins { id 'java' }",
		"src/main/java/A.java": "class A {}",
	}},
	{"bazel", "bazel --batch --output_base=$HOME/bazel build :result; mkdir out; cp bazel-bin/result.txt out/result", "1 remote cache hit", map[string]string{
		// The build needs no module, and must not ask the public registry.
		"MODULE.bazel":       "",
		"tools/MODULE.bazel": `module(name = "bazel_tools")`,
		"tools/tools/BUILD":  `platform(name = "host_platform", visibility = ["//visibility:public"])`,
		".bazelrc": "common --registry=file://%workspace%/none --override_repository=bazel_tools=%workspace%/tools" +
			" --incompatible_autoload_externally= --repository_disable_download",
		"BUILD": "load(':sort.bzl', 'sort')\nsort(name = 'result', input = 'input')",
		"sort.bzl": `def run(ctx):
    out = ctx.actions.declare_file("result.txt")
    ctx.actions.run(executable = "/usr/bin/sort", arguments = ["input", "-o", out.path], inputs = ctx.files.input, outputs = [out])
    return DefaultInfo(files = depset([out]))
sort = rule(run, attrs = {"input": attr.label(allow_files = True)})`,
	}},
	{"sccache", "mkdir out; ${RUSTC_WRAPPER:-} gcc -c a.c -o out/result; test -z $RUSTC_WRAPPER || sccache --show-stats", "Cache hits (C/C++)", map[string]string{
		"a.c": "int answer(void) { return 42; }",
	}},
}

// toolWorkflow sets the home, and turns off telemetry and update checks.
const toolWorkflow = `
tool_cache: [%[1]s]
env:
  TOOLS: %[2]s
  PATH: %[2]s/npm/node_modules/.bin:%[2]s/conda/bin:%[3]s
  JAVA_HOME: %[2]s/conda/lib/jvm
  HOME: %[4]s
  GRADLE_USER_HOME: %[4]s/gradle
  JAVA_TOOL_OPTIONS: -XX:TieredStopAtLevel=1
  DO_NOT_TRACK: "1"
  TURBO_TELEMETRY_DISABLED: "1"
  TURBO_NO_UPDATE_NOTIFIER: "1"
  TURBO_REMOTE_CACHE_SIGNATURE_KEY: a-key-of-at-least-thirty-two-bytes
  NX_NO_CLOUD: "true"
  NX_DAEMON: "false"
  NO_COLOR: "1"
  npm_config_update_notifier: "false"
`

// toolProject runs a tinyProject in process steps.
type toolProject struct {
	*fleet
	tinyProject
	code        *repo
	tools, home string
}

func startToolProject(t *testing.T, tool tinyProject) *toolProject {
	p := &toolProject{tinyProject: tool, tools: needs.Cached(t, "build-tools-2", ".ci/install/build-tools")}
	p.fleet = startFleet(t, noDocker())
	p.code = p.newRepo(tool.files)
	p.code.commit(map[string]string{"input": "b\na\n", ".gitignore": "out\nnode_modules\n.nx\n.turbo\n"})
	p.newHost()
	return p
}

// newHost empties the agent's tool cache and the home of its steps. Other tags would be another environment.
func (p *toolProject) newHost() {
	home, err := os.MkdirTemp("/var/tmp", "home") // Nx ignores a home below /tmp
	err = errors.Join(err, os.RemoveAll(filepath.Join(p.DataDir, "agent", "toolcache")))
	if err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = os.RemoveAll(home) })
	p.home = home
}

func (p *toolProject) build(what, cache string, hits bool, flags ...string) toolResult {
	p.t.Helper()
	workflow := fmt.Sprintf(toolWorkflow, cache, p.tools, os.Getenv("PATH"), p.home) +
		fmt.Sprintf("steps: [{ id: s, executor: process, timeout: 5m, run: %q }]", p.script+"; test -s out/result; echo output $(sha256sum out/result)")
	res := p.toolResult(p.startIn(p.code, workflow, flags...))
	if strings.Contains(res.log, p.hit) != hits {
		p.t.Fatalf("%s: want a hit: %t\n%s", what, hits, res.log)
	}
	return res
}

// Each tool hits on a new host, with the output of a build without a cache, and keeps no copy of its own.
//
//test:suite tool-caches
func TestE2ECachedTools(t *testing.T) {
	for _, tool := range cachedTools {
		t.Run(tool.name, func(t *testing.T) {
			p := startToolProject(t, tool)
			cold := p.build("the first build", tool.name, false)
			p.newHost()
			warm := p.build("on a new host", tool.name, true)
			if cold.Hits != 0 || cold.UploadedBytes == 0 || warm.Hits == 0 || warm.DownloadedBytes == 0 {
				t.Errorf("cold: %+v\nwarm: %+v", cold, warm)
			}
			forced := p.build("--no-cache", tool.name, false, "--no-cache")
			p.must("cache", "rm", "tool:"+tool.name)
			removed := p.build("after cache rm", tool.name, false)
			if forced.UploadedBytes == 0 || removed.UploadedBytes == 0 {
				t.Errorf("the tool has used a copy of its own:\n%s\n%s", forced.log, removed.log)
			}
			plain := p.build("without a cache", "", false)
			if plain.output == "" || cold.output != plain.output || warm.output != plain.output {
				t.Errorf("without a cache %q, cold %q, warm %q", plain.output, cold.output, warm.output)
			}
		})
	}
}

//test:suite tool-caches
func TestE2EGradleFlagsWin(t *testing.T) {
	p := startToolProject(t, cachedTool("gradle"))
	p.build("the first build", "gradle", false)
	p.script = strings.Replace(p.script, "--no-daemon", "--no-daemon --no-build-cache", 1)
	p.build("--no-build-cache", "gradle", false)
	p.script = strings.Replace(p.script, "--no-build-cache", "--offline", 1)
	p.build("the first offline build", "gradle", false)
	p.build("the second offline build", "gradle", true)
	p.build("offline with --no-cache", "gradle", false, "--no-cache")
	p.must("cache", "rm", "tool:gradle")
	p.build("offline after cache rm", "gradle", false)
}

//test:suite tool-caches
func TestE2ESccacheInAwkwardEnvironments(t *testing.T) {
	p := startToolProject(t, cachedTool("sccache"))
	long := filepath.Join(p.home, strings.Repeat("d", 99))
	workflow := fmt.Sprintf(toolWorkflow, "sccache", p.tools, os.Getenv("PATH"), p.home) + fmt.Sprintf(`steps:
  - { executor: process, timeout: 5m, env: { TMPDIR: %s, CARGO_INCREMENTAL: "1" }, run: 'mkdir $TMPDIR; test -z $RUSTC_WRAPPER; CARGO_INCREMENTAL=0 sccache gcc -c a.c' }`, long)
	res := p.toolResult(p.startIn(p.code, workflow))
	if res.UploadedBytes == 0 {
		t.Errorf("nothing was stored:\n%s", res.log)
	}
}
