// Package project works out how to build and run a directory of source code. It reads a
// Dockerfile and a Procfile, and generates the Dockerfile and the service file that are missing.
package project

import (
	"fmt"
	"io"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/internal/lfs"
)

// maxFile is how much of a file is read, in bytes.
const maxFile = 1 << 20

// Project is what a directory says about how it is built and run.
type Project struct {
	// Dockerfile is the name of the project's own Dockerfile, or "".
	Dockerfile string
	// Recipe is the generated Dockerfile of a project without its own, or nil.
	Recipe *Recipe
	// Unbuildable says why there is neither.
	Unbuildable string
	// HasTests is false if the test command of the project's language would find nothing to run.
	HasTests bool

	image    image
	procfile procfile
	usesLFS  bool
}

// Recipe is a generated Dockerfile.
type Recipe struct {
	Dockerfile, Dockerignore string
	// Toolchain is the image that builds the project, which also suits its tests.
	Toolchain string
	// Notes say what was guessed, and IgnoreNotes what Dockerignore does with the project's .env files.
	Notes, IgnoreNotes []string
}

// source is the part of a directory that a build receives.
type source struct {
	fsys    fs.FS
	files   []string // sorted
	tracked []string
}

// language returns a recipe, or the reason why the project has no service. It returns neither for another language.
type language func(s source, procs procfile) (*Recipe, string)

// DockerfileNames are the names of a project's own Dockerfile, in the order of preference.
var DockerfileNames = []string{"Dockerfile", "dockerfile", "Containerfile"}

// Inspect examines the listed files of a directory. A file that git ignores must not be listed, because no build receives it.
// tracked lists those of the files that git tracks.
func Inspect(fsys fs.FS, files, tracked []string) *Project {
	s := source{fsys, slices.Sorted(slices.Values(files)), tracked}
	p := &Project{Dockerfile: s.first(DockerfileNames...), HasTests: hasTests(s), usesLFS: usesLFS(s)}
	p.procfile = parseProcfile(s.read("Procfile"))
	if p.Dockerfile != "" {
		p.image = parseDockerfile(s.read(p.Dockerfile))
		return p
	}
	// Node is last, because projects in other languages often have a package.json for their assets.
	for _, generate := range []language{goRecipe, pythonRecipe, nodeRecipe} {
		recipe, reason := generate(s, p.procfile)
		if recipe != nil {
			p.Recipe, p.Unbuildable, p.image = recipe, "", parseDockerfile(recipe.Dockerfile)
			if strings.HasPrefix(recipe.Toolchain, "python:") {
				p.HasTests = hasPythonTests(s)
			} else if strings.HasPrefix(recipe.Toolchain, "node:") {
				p.HasTests = hasNodeTests(s)
			}
			recipe.noteEnvFiles(s)
			return p
		}
		if p.Unbuildable == "" {
			p.Unbuildable = reason
		}
	}
	if p.Unbuildable == "" {
		p.Unbuildable = "this is not a Go, Node or Python project"
	}
	return p
}

func usesLFS(s source) bool {
	return slices.ContainsFunc(s.files, func(name string) bool { return path.Base(name) == lfs.AttributesFile && lfs.Tracks(s.read(name)) })
}

// IsRoot reports whether a directory is the top of a project.
func IsRoot(fsys fs.FS) bool {
	markers := strings.Fields("Dockerfile dockerfile Containerfile Procfile go.mod package.json pyproject.toml requirements.txt")
	return slices.ContainsFunc(markers, func(name string) bool {
		_, err := fs.Stat(fsys, name)
		return err == nil
	})
}

var (
	pythonTest = regexp.MustCompile(`(^|/)(test_[^/]*|[^/]*_test)\.py$`)
	makeTest   = regexp.MustCompile(`(?m)^([\w./-]+ +)*test( +[\w./-]+)*\s*:`)
)

// hasTests checks the languages in the order in which `slipway init` chooses a workflow.
func hasTests(s source) bool {
	switch {
	case s.has("go.mod"):
		return true
	case s.has("package.json"):
		return hasNodeTests(s)
	case s.has("Cargo.toml"):
		return true
	case s.first("uv.lock", "poetry.lock", "pyproject.toml", "requirements.txt", "setup.py") != "":
		return hasPythonTests(s)
	case s.first("pom.xml", "gradlew", "build.gradle", "build.gradle.kts") != "":
		return true
	}
	return makeTest.MatchString(s.read("Makefile"))
}

func hasNodeTests(s source) bool {
	pkg, _ := readPackage(s) // an invalid file has no scripts
	return pkg.Scripts["test"] != "" && !strings.Contains(pkg.Scripts["test"], "no test specified")
}

// hasPythonTests also trusts a pytest configuration that names its own test files.
func hasPythonTests(s source) bool {
	config := s.read("pyproject.toml") + s.read("pytest.ini") + s.read("setup.cfg") + s.read("tox.ini")
	return slices.ContainsFunc(s.files, pythonTest.MatchString) || strings.Contains(config, "python_files")
}

func (s source) has(name string) bool {
	_, found := slices.BinarySearch(s.files, name)
	return found
}

func (s source) hasDir(name string) bool {
	i, _ := slices.BinarySearch(s.files, name+"/")
	return i < len(s.files) && strings.HasPrefix(s.files[i], name+"/")
}

// first returns the first of the files that exists, or "".
func (s source) first(names ...string) string {
	if i := slices.IndexFunc(names, s.has); i >= 0 {
		return names[i]
	}
	return ""
}

// present returns those of the files that exist, separated by spaces.
func (s source) present(names ...string) string {
	return strings.Join(slices.DeleteFunc(names, func(name string) bool { return !s.has(name) }), " ")
}

// plainText drops byte order marks, and the zero bytes of the UTF-16 that PowerShell writes.
var plainText = strings.NewReplacer("\ufeff", "", "\xff\xfe", "", "\x00", "")

// read returns a file's text with Unix line ends. It is empty if the file cannot be read, which the build then reports.
func (s source) read(name string) string {
	if !s.has(name) {
		return ""
	}
	f, err := s.fsys.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, maxFile))
	return strings.ReplaceAll(plainText.Replace(string(text)), "\r\n", "\n")
}

var (
	auxiliary = regexp.MustCompile(`(^|/)([._][^/]*|vendor|node_modules|site-packages|testdata|tests?|examples?|docs|tools|hack|scripts)/`)
	plainPath = regexp.MustCompile(`^[\w./@+-]+$`)
)

// sources returns the application's files with one of the extensions, those near the top first.
// Their paths need no quoting.
func (s source) sources(extensions ...string) (found []string) {
	for _, name := range s.files {
		if slices.Contains(extensions, path.Ext(name)) && !auxiliary.MatchString(name) && plainPath.MatchString(name) {
			found = append(found, name)
		}
	}
	slices.SortStableFunc(found, func(a, b string) int { return strings.Count(a, "/") - strings.Count(b, "/") })
	return found
}

// lines builds a text.
type lines struct{ strings.Builder }

func (l *lines) add(format string, args ...any) { fmt.Fprintf(l, format+"\n", args...) }

func (r *Recipe) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

// appUser is the user of generated images whose base has none but root.
const appUser = "65532:65532"
