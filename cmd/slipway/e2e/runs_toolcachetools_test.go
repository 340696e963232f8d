//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/needs"
)

// cachedTools are tiny projects whose script creates out/result. hit is what the tool prints for a cache hit.
var cachedTools = []struct {
	name, script, hit string
	files             map[string]string
}{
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

// toolWorkflow gives each run an empty home, and turns off telemetry and update checks.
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

// Each tool builds on one host and hits on another, with the output of a build without a cache.
//
//test:suite tool-caches
func TestE2ECachedTools(t *testing.T) {
	tools := needs.Cached(t, "build-tools-1", ".ci/build-tools")
	fleet := startFleet(t, noDocker())
	for _, name := range []string{"one", "two"} {
		fleet.kit(fleet.path(name))
		fleet.host(name, fleet.path(name), true)
	}
	for _, tool := range cachedTools {
		t.Run(tool.name, func(t *testing.T) {
			f := fleet.inSubtest(t)
			code := f.newRepo(tool.files)
			code.commit(map[string]string{"input": "b\na\n", ".gitignore": "out\nnode_modules\n.nx\n.turbo\n"})
			run := func(host, cache string) toolResult {
				head := fmt.Sprintf(toolWorkflow, cache, tools, os.Getenv("PATH"), t.TempDir())
				return f.toolResult(f.startIn(code, head+stepsOn(host, tool.script+"; test -s out/result; echo output $(sha256sum out/result)")))
			}
			cold := run("one", tool.name)
			if cold.Hits != 0 || cold.UploadedBytes == 0 || strings.Contains(cold.log, tool.hit) {
				t.Fatalf("the first build:\n%s", cold.log)
			}
			warm := run("two", tool.name)
			if warm.Hits == 0 || !strings.Contains(warm.log, tool.hit) {
				t.Fatalf("on another host:\n%s", warm.log)
			}
			plain := run("two", "")
			if plain.output == "" || cold.output != plain.output || warm.output != plain.output {
				t.Errorf("without a cache %q, cold %q, warm %q", plain.output, cold.output, warm.output)
			}
		})
	}
}
