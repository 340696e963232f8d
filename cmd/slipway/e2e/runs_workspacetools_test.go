//go:build e2e

package e2e

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"io/fs"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/txtar"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

//go:embed testdata/workspace-tools.txtar
var recipeProjects []byte

// toolRecipe builds a project of recipeProjects as the guide to workspaces does.
type toolRecipe struct {
	name, dir   string
	build, test string
	// artifacts are directories or files. The test step uploads them, so they are a dependent's.
	artifacts []string
	// sources has the files whose change must keep the build incremental.
	sources []string
}

const npmInstall = "if [ -d node_modules ]; then npm install --no-save; else npm ci; fi; "

var (
	npmSources  = []string{"app/src/main.ts", "part/src/index.ts", "part/src/inner.ts"}
	toolRecipes = []toolRecipe{
		{
			name: "cmake", dir: "cmake", build: "cmake -B build -G Ninja && cmake --build build", test: "build/app",
			artifacts: []string{"build/app"}, sources: []string{"main.c", "part.c", "part.h"},
		},
		{
			name: "cargo", dir: "cargo", build: "cargo build --offline --locked", test: "target/debug/app",
			artifacts: []string{"target/debug/app"}, sources: []string{"src/main.rs", "part/src/lib.rs"},
		},
		{name: "tsc", dir: "npm", build: npmInstall + "tsc -b app", test: "node app/dist/main.js", sources: npmSources},
		{
			name: "tsc-artifacts", dir: "npm", build: npmInstall + "tsc -b app", test: "node app/dist/main.js",
			artifacts: []string{"app/dist", "part/dist"}, sources: npmSources,
		},
	}
)

// TestE2EWorkspaceToolsMatchCleanBuilds changes each source, manifest, lock file, option and schema of a project in a random
// order. After each change, the result and the artifacts must be those of the same commands in a new clone.
//
//test:suite e2e chaos
//test:once
//test:long
func TestE2EWorkspaceToolsMatchCleanBuilds(t *testing.T) {
	for _, program := range []string{"cc", "cmake", "ninja", "cargo", "rustc", "npm"} {
		needs.Program(t, program)
	}
	tsc := needs.Cached(t, "typescript-7.1.2/node_modules/.bin/tsc", ".ci/install/typescript")
	sysroot, err := exec.Command("rustc", "--print", "sysroot").Output() // rustup's proxy needs the user's home
	if err != nil {
		t.Fatal(err)
	}
	f := startFleet(t, noDocker())
	env := map[string]string{
		"PATH":       strings.TrimSpace(string(sysroot)) + "/bin:" + filepath.Dir(tsc) + ":" + os.Getenv("PATH"),
		"CARGO_HOME": t.TempDir(), "CARGO_BUILD_DEP_INFO_BASEDIR": ".",
		"npm_config_cache": t.TempDir(), "npm_config_offline": "true", "npm_config_audit": "false", "npm_config_update_notifier": "false",
	}
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	rounds := 1
	if testkit.Full() {
		rounds = 4
	}
	for _, recipe := range toolRecipes {
		p := newRecipeProject(f, recipe, env, rounds)
		p.check("")
		for range rounds {
			for _, i := range random.Perm(len(p.changeable)) {
				p.check(p.changeable[i])
			}
		}
	}
}

type recipeProject struct {
	toolRecipe
	code       *repo
	env        map[string]string
	files      map[string]string
	changeable []string
	changes    map[string]int // by file
}

func newRecipeProject(f *fleet, recipe toolRecipe, env map[string]string, rounds int) *recipeProject {
	p := &recipeProject{toolRecipe: recipe, env: env, files: map[string]string{}, changes: map[string]int{}}
	for _, file := range txtar.Parse(recipeProjects).Files {
		name, own := strings.CutPrefix(file.Name, recipe.dir+"/")
		if !own {
			continue
		}
		p.files[name] = string(file.Data)
		if sourceVersion.Match(file.Data) {
			p.changeable = append(p.changeable, name)
		}
	}
	for i := 0; i <= rounds && recipe.dir == "npm"; i++ {
		version := fmt.Sprintf("v%04d", i)
		p.files["vendor/client-"+version+".tgz"] = clientPackage(f.t, version)
	}
	p.code = f.newRepo(p.files)
	return p
}

// clientPackage returns an npm package that generates code from the project's schema, and has a constant that tsc inlines.
func clientPackage(t testing.TB, version string) string {
	files := map[string]string{
		"package.json": `{ "name": "client", "version": "1.0.0", "scripts": { "postinstall": "echo \"exports.schema = '$(cat ../../schema.prisma)'\" >index.js" } }`,
		"index.d.ts":   `export declare const schema: string; export declare const enum Client { Version = "client ` + version + `" }`,
	}
	var packed bytes.Buffer
	compressed := gzip.NewWriter(&packed)
	archive := tar.NewWriter(compressed)
	for name, text := range files {
		_ = archive.WriteHeader(&tar.Header{Name: "package/" + name, Mode: 0o644, Size: int64(len(text))}) // Close returns the error
		_, _ = archive.Write([]byte(text))
	}
	if archive.Close() != nil || compressed.Close() != nil {
		t.Fatal("cannot pack the npm package")
	}
	return packed.String()
}

func (p *recipeProject) workflow() string {
	text := fmt.Sprintf("name: %s\nworkspace: incremental\ndefaults: { executor: process }\nenv:\n", p.name)
	for _, name := range slices.Sorted(maps.Keys(p.env)) {
		text += fmt.Sprintf("  %s: %q\n", name, p.env[name])
	}
	text += fmt.Sprintf("steps:\n  - id: build\n    run: %q\n  - id: test\n    run: %q\n", p.build, p.test)
	if len(p.artifacts) > 0 {
		text += fmt.Sprintf("    artifacts: [%s]\n", strings.Join(p.artifacts, ", "))
	}
	return text
}

// check changes a file, unless its name is empty, and compares a run with a clean build.
func (p *recipeProject) check(changed string) {
	f := p.code.f
	f.t.Helper()
	if changed != "" {
		p.changes[changed]++
		p.code.write(map[string]string{changed: sourceVersion.ReplaceAllString(p.files[changed], fmt.Sprintf("v%04d", p.changes[changed]))})
	}
	run := f.mustPass(p.code.runIn(p.workflow()))
	got := historyOutput(f.currentLog(run.ID, "test")).results()
	tested := run.step(f.t, "test").last(f.t)
	var artifacts []string
	for _, artifact := range tested.Artifacts {
		data, _ := f.object(logPath(f.t, tested).Artifact(artifact.Path))
		artifacts = append(artifacts, describeArtifact(artifact.Path, data))
	}
	slices.Sort(artifacts)
	want, wantArtifacts := p.buildClean()
	if got != want || want == "" || !slices.Equal(artifacts, wantArtifacts) {
		f.t.Fatalf("%s: after a change of %q, the run has\n%s\n%q\nand a clean build has\n%s\n%q\n%s", p.name, changed, got, artifacts, want, wantArtifacts, f.allLogs(run))
	}
	switch {
	case slices.Contains(p.sources, changed):
		f.expectLog(run, "build", "workspace: incremental from run")
	case changed != "":
		f.expectLog(run, "build", fmt.Sprintf("workspace: clean build, because %q is not in incremental_paths", changed))
	}
}

// describeArtifact returns a file's name and the versions in it. A program can also have the path at which it was built.
func describeArtifact(name string, data []byte) string {
	if bytes.HasPrefix(data, []byte("\x7fELF")) {
		return fmt.Sprintf("%s %s", name, sourceVersion.FindAll(data, -1))
	}
	return fmt.Sprintf("%s %s", name, data)
}

func (p *recipeProject) buildClean() (result string, artifacts []string) {
	t := p.code.f.t
	dir := t.TempDir()
	p.code.git("clone", "-q", ".", dir)
	cmd := exec.Command("sh", "-ec", p.build+"\n"+p.test)
	cmd.Dir = dir
	for name, value := range p.env {
		cmd.Env = append(cmd.Env, name+"="+value)
	}
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("the clean build of %s: %v\n%s", p.name, err, out)
	}
	for _, top := range p.artifacts {
		err = fs.WalkDir(os.DirFS(dir), top, func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() {
				return err
			}
			data, err := os.ReadFile(filepath.Join(dir, name))
			artifacts = append(artifacts, describeArtifact(name, data))
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	slices.Sort(artifacts)
	return historyOutput(out).results(), artifacts
}
