//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// awaitWorkspaces returns once the agent in dir has released its workspaces, so that the next step gets the same path.
func (f *fleet) awaitWorkspaces(dir string) {
	f.eventually("the workspaces are released", func() bool {
		left, _ := filepath.Glob(filepath.Join(dir, "work", "*", "*", "*"))
		return len(left) == 0
	})
}

// reuseCase is work that a tool should reuse only while one file is unchanged. The script's output shows that file's version.
type reuseCase struct {
	name, tool, keys, script string
	files                    map[string]string
	file, text               string // text has a verb for the version
	reused                   []string
}

var reuseCases = []reuseCase{
	{
		name: "gradle configuration", tool: "gradle", keys: "cache: { path: .gradle, key: gradle, mode: exclusive },",
		script: "gradle --no-daemon --configuration-cache --warning-mode=fail probe; cat out/text",
		files:  map[string]string{"settings.gradle": "rootProject.name = 'tiny'"},
		file:   "build.gradle", text: "tasks.register('probe', WriteProperties) { destinationFile = file('out/text'); property('v', 'version%d') }",
		reused: []string{"Reusing configuration cache", "FROM-CACHE"},
	},
	{
		name: "cargo debug build", tool: "sccache", script: "cargo run --offline",
		files: map[string]string{
			"Cargo.toml": "[package]\nname = 'tiny'\nversion = '0.1.0'\nedition = '2021'", "src/main.rs": `fn main() { println!("{}", tiny::text()) }`,
		},
		file: "src/lib.rs", text: `pub fn text() -> &'static str { "version%d" }`,
		reused: []string{"sccache: hits 1"},
	},
	{
		name: "golangci-lint", tool: "go", script: "go telemetry off; GL_DEBUG=goanalysis/issues/cache golangci-lint run --issues-exit-code 0 --enable-only ineffassign",
		files: map[string]string{"go.mod": "module tiny\ngo 1.24\n"},
		file:  "a.go", text: "package tiny\nfunc F() int { version%[1]d := 1; version%[1]d = 2; return version%[1]d }\n",
		reused: []string{"analyzing 0/1 packages"},
	},
}

//test:suite tool-caches
func TestE2EToolsReuseOnlyUnchangedWork(t *testing.T) {
	needs.Program(t, "golangci-lint")
	for _, c := range reuseCases {
		t.Run(c.name, func(t *testing.T) {
			p := startToolProject(t, tinyProject{files: c.files})
			build := func(version int, reused bool, flags ...string) {
				t.Helper()
				p.code.write(map[string]string{c.file: fmt.Sprintf(c.text, version)})
				workflow := fmt.Sprintf(toolWorkflow, c.tool, p.tools, os.Getenv("PATH"), p.home) +
					fmt.Sprintf("steps: [{ id: s, executor: process, timeout: 5m, %s run: %q }]", c.keys, "rm -rf ~/.cache/golangci-lint; "+c.script)
				log := p.toolResult(p.startIn(p.code, workflow, flags...)).log
				hit := true
				for _, sign := range c.reused {
					hit = hit && strings.Contains(log, sign)
				}
				if hit != reused || !strings.Contains(log, fmt.Sprint("version", version)) {
					t.Fatalf("want version %d, reused: %t\n%s", version, reused, log)
				}
				p.awaitWorkspaces(filepath.Join(p.DataDir, "agent"))
			}
			build(1, false)
			build(1, true)
			build(2, false)
			build(2, false, "--no-cache")
		})
	}
}
