//go:build e2e

package e2e

import (
	"fmt"
	"strings"
)

// pushProject is a project of BenchmarkPush. Each way of building it runs the same commands.
type pushProject struct {
	name string
	// create fills the repository. prepare then runs there once, in the image.
	create  func(*pushBench, *repo)
	prepare string
	// A change appends line to file. The line has a verb for a word that test must print.
	file, line  string
	build, test string
	// env applies to every way, and downloads is a directory outside the workspace that all of them keep.
	env       map[string]string
	downloads string
	// keepEnv moves the tool's own cache into an ignored directory, where the directory is kept.
	keepEnv map[string]string
	// snapshots and toolCache are the best caches for a fresh workspace.
	snapshots []string
	toolCache string
}

var pushProjects = []pushProject{
	{
		name: "c", create: createCProject,
		file: "src/part100.c", line: `__attribute__((constructor)) static void %[1]s(void) { puts("%[1]s"); }`,
		build: "cmake -B build && cmake --build build --parallel $(nproc)", test: "ctest --test-dir build --verbose",
		snapshots: []string{"build"},
	},
	{
		name: "cargo", create: createCargoProject, prepare: "cargo generate-lockfile --offline",
		file: "part6/src/lib.rs", line: "#[test] fn %s() {}",
		build: "cargo build --offline --locked --all-targets", test: "cargo test --offline --locked",
		snapshots: []string{"target"},
	},
	{
		name: "web", create: createWebProject,
		file: "ui/src/main.tsx", line: `console.debug("%s");`,
		build: "cd ui && npm install --ignore-scripts --prefer-offline && npm run build",
		test:  "cd ui && npx playwright test --project=unit && grep -rho 'change_[0-9]*' ../dist",
		env:   map[string]string{"npm_config_cache": "/cache/npm"}, downloads: "/cache/npm",
		snapshots: []string{"ui/node_modules", "dist"},
	},
	{
		name: "go", create: createGoProject, prepare: "go mod edit -go=$(go env GOVERSION | cut -c 3-)",
		file: "shared/spec/workflow_steps.go", line: `func init() { println("%s") }`,
		build: "go build ./shared/spec && go vet ./shared/spec", test: "cd shared/spec && go test -run Matrix",
		env: map[string]string{"GOMODCACHE": "/cache/go-mod", "GOFLAGS": "-trimpath"}, downloads: "/cache/go-mod",
		keepEnv: map[string]string{"GOCACHE": "/workspace/.cache/go"}, toolCache: "go",
	},
}

// createCProject writes a library of 200 files, and a program that tests it.
func createCProject(_ *pushBench, code *repo) {
	const parts, functions = 200, 12
	files := map[string]string{".gitignore": "/build/\n"}
	var names, declarations, calls strings.Builder
	for part := range parts {
		text := "#include <stdio.h>\n#include <stdlib.h>\n#include <string.h>\n#include \"parts.h\"\n"
		for i := range functions {
			text += fmt.Sprintf(`int part%d_%d(const char *text) {
	char buffer[64];
	int sum = 0;
	snprintf(buffer, sizeof buffer, "%%s-%[2]d", text);
	for (size_t i = 0; i < strlen(buffer); i++) sum = (sum * 31 + buffer[i]) %% 1009;
	return abs(sum) + 1;
}
`, part, i)
		}
		files[fmt.Sprintf("src/part%d.c", part)] = text
		fmt.Fprintf(&names, " src/part%d.c", part)
		fmt.Fprintf(&declarations, "int part%d_0(const char *);\n", part)
		fmt.Fprintf(&calls, "\tif (!part%d_0(\"a\")) return 1;\n", part)
	}
	files["src/parts.h"] = declarations.String()
	files["src/check.c"] = "#include \"parts.h\"\nint main(void) {\n" + calls.String() + "\treturn 0;\n}\n"
	files["CMakeLists.txt"] = `cmake_minimum_required(VERSION 3.20)
project(parts C)
add_library(parts STATIC` + names.String() + `)
add_executable(check src/check.c)
target_link_libraries(check parts)
enable_testing()
add_test(NAME check COMMAND check)
`
	code.write(files)
}

// createCargoProject writes eight libraries, of which each uses the one before.
func createCargoProject(_ *pushBench, code *repo) {
	const parts, types = 8, 60
	files := map[string]string{".gitignore": "/target/\n", "Cargo.toml": "[workspace]\nresolver = \"2\"\nmembers = [\"part*\"]\n"}
	for part := range parts {
		manifest := fmt.Sprintf("[package]\nname = \"part%d\"\nversion = \"0.1.0\"\nedition = \"2021\"\n[lib]\ndoctest = false\n", part)
		sum := "1"
		if part > 0 {
			manifest += fmt.Sprintf("[dependencies]\npart%d = { path = \"../part%[1]d\" }\n", part-1)
			sum = fmt.Sprintf("part%d::sum()", part-1)
		}
		var text string
		for i := range types {
			text += fmt.Sprintf(`#[derive(Clone, Debug, Default, PartialEq)]
pub struct Item%d { pub name: String, pub sizes: Vec<u32> }
pub fn describe%[1]d() -> usize { format!("{:?}", vec![Item%[1]d::default(); 2]).len() }
`, i)
			sum += fmt.Sprintf(" + describe%d()", i)
		}
		files[fmt.Sprintf("part%d/Cargo.toml", part)] = manifest
		files[fmt.Sprintf("part%d/src/lib.rs", part)] = text + "pub fn sum() -> usize { " + sum + " }\n#[test]\nfn adds() { assert!(sum() > 1) }\n"
	}
	code.write(files)
}

// createWebProject copies the web UI. Git ignores its output, as in most projects.
func createWebProject(p *pushBench, code *repo) {
	p.shell(nil, `git -C "$(git rev-parse --show-toplevel)" archive HEAD:coordinator/web ui | tar -x -C "$1"`, code.dir)
	code.write(map[string]string{".gitignore": "/dist/\nnode_modules/\ntest-results/\n"})
}

// createGoProject copies this repository's files.
func createGoProject(p *pushBench, code *repo) {
	p.shell(nil, `git -C "$(git rev-parse --show-toplevel)" archive HEAD | tar -x -C "$1"`, code.dir)
}
