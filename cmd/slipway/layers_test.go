package main_test

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/testrun/features"
)

const module = "github.com/slipway-ci/slipway/"

// source is one parsed Go file of the tree.
type source struct {
	folder    string // of the file, from the root of the module, with slashes
	name      string // of the file
	test      bool
	generated bool
	lines     int
	file      *ast.File
}

func (s source) path() string { return s.folder + "/" + s.name }

// tree is every Go file of the module; parsing it takes a second, so all checks
// share it.
type tree struct {
	root    string
	fset    *token.FileSet
	sources []source
}

func parseTree(t *testing.T) *tree {
	t.Helper()
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	tr := &tree{root: root, fset: token.NewFileSet()}
	err = filepath.WalkDir(root, func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		name := d.Name()
		if d.IsDir() {
			if path != root && (name[0] == '.' || name[0] == '_' || name == "testdata" || name == "node_modules") {
				return filepath.SkipDir
			}
			if _, err := os.Stat(filepath.Join(path, "go.mod")); err == nil && path != root {
				return filepath.SkipDir // a module of its own
			}
			return nil
		}
		if !strings.HasSuffix(name, ".go") {
			return nil
		}
		text, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(tr.fset, path, text, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		folder, err := filepath.Rel(root, filepath.Dir(path))
		if err != nil {
			return err
		}
		tr.sources = append(tr.sources, source{
			folder: filepath.ToSlash(folder), name: name, file: file,
			test:      strings.HasSuffix(name, "_test.go"),
			generated: ast.IsGenerated(file),
			lines:     strings.Count(string(text), "\n"),
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return tr
}

// packages returns the sorted directories that have Go files.
func (tr *tree) packages() []string {
	var dirs []string
	for _, s := range tr.sources {
		dirs = append(dirs, s.folder)
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

// matches tells whether path is one of patterns: itself, or below "x/*".
func matches(path string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool {
		below, wild := strings.CutSuffix(p, "*")
		return p == path || wild && strings.HasPrefix(path, below)
	})
}

// below tells whether path is the folder top or lies in it.
func below(path, top string) bool { return path == top || strings.HasPrefix(path, top+"/") }

// server returns "coordinator" or "agent" for their packages, and otherwise "".
func server(path string) string {
	if top, _, _ := strings.Cut(path, "/"); top == "coordinator" || top == "agent" {
		return top
	}
	return ""
}

//test:norace // slow, and without goroutines
func TestLayers(t *testing.T) {
	t.Parallel()
	tr := parseTree(t)
	t.Run("folders", func(t *testing.T) { checkFolders(t, tr) })
	t.Run("imports", func(t *testing.T) { checkImports(t, tr) })
	t.Run("pure", func(t *testing.T) { checkPure(t, tr) })
	t.Run("go statements", func(t *testing.T) { checkGoStatements(t, tr) })
	t.Run("sleeps", func(t *testing.T) { checkSleeps(t, tr) })
	t.Run("transports", func(t *testing.T) { checkTransports(t, tr) })
	t.Run("docs", func(t *testing.T) { checkDocs(t, tr) })
	t.Run("sizes", func(t *testing.T) { checkSizes(t, tr) })
	t.Run("table", func(t *testing.T) { checkTable(t, tr) })
	t.Run("no gRPC", checkNoGRPC)
}

// checkNoGRPC keeps gRPC, with about 100 packages to compile, from returning through a dependency.
func checkNoGRPC(t *testing.T) {
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", ".", module+"shared/runs/otlp/otlptest")
	list.Env = append(os.Environ(), "GOOS=linux")
	out, err := list.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	for path := range strings.FieldsSeq(string(out)) {
		if below(path, "google.golang.org/grpc") {
			t.Fatalf("the binary or otlptest links %s: remove the import that `go mod why %[1]s` shows", path)
		}
	}
}

// checkTable finds rows that say what nothing can mean.
func checkTable(t *testing.T, tr *tree) {
	packages := tr.packages()
	for _, name := range packages {
		r := features.RulesOf(name)
		if r.Layer == features.StateLayer && !r.Pure && !r.Helper {
			t.Errorf("row %s: the layer %s has only pure packages", name, r.Layer)
		}
		if r.Visible != "" && (server(name) == "" || !below(name, r.Visible)) {
			t.Errorf("row %s: visible must be one of its parent directories in coordinator or agent", name)
		}
		for _, may := range r.May {
			if server(name) != "" && server(name) == server(may) {
				t.Errorf("row %s: may lists %s, but layer and visible decide that import", name, may)
			}
			if !slices.Contains(packages, may) && !strings.HasSuffix(may, "*") {
				t.Errorf("row %s: may import %s, which does not exist", name, may)
			}
		}
	}
	for _, l := range libs {
		if l.why == "" {
			t.Errorf("library %s: no reason", l.path)
		}
	}
}

func checkFolders(t *testing.T, tr *tree) {
	entries, err := os.ReadDir(tr.root)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if _, ok := topLevel[e.Name()]; !ok && e.Name()[0] != '.' {
			t.Errorf("%s: the top level is fixed; it belongs into one of its folders", e.Name())
		}
	}
	seen := map[string]bool{}
	for _, s := range tr.sources {
		if seen[s.folder] {
			continue
		}
		seen[s.folder] = true
		r := features.RulesOf(s.folder)
		base := s.folder[strings.LastIndex(s.folder, "/")+1:]
		if s.folder == "." {
			base = filepath.Base(module)
		}
		if drawers[base] {
			t.Errorf("%s: a drawer's name; name it by what it gives", s.folder)
		}
		name := strings.TrimSuffix(s.file.Name.Name, "_test")
		if r.Layer < features.CommandLayer && !r.Generated && name != base {
			t.Errorf("%s: package %s; a package has the name of its folder", s.folder, name)
		}
	}
}

func checkImports(t *testing.T, tr *tree) {
	for _, s := range tr.sources {
		r := features.RulesOf(s.folder)
		for _, spec := range s.file.Imports {
			path, err := strconv.Unquote(spec.Path.Value)
			if err != nil {
				t.Fatal(err)
			}
			at := tr.fset.Position(spec.Pos())
			if why := banned(s, r, path); why != "" {
				t.Errorf("%s:%d: imports %s: %s", s.path(), at.Line, path, why)
			}
		}
	}
}

// banned gives the reason why a file must not import path, or "".
func banned(s source, r features.Rules, path string) string {
	if inside, ok := strings.CutPrefix(path, module); ok {
		return bannedInside(s, r, inside)
	}
	if first, _, _ := strings.Cut(path, "/"); !strings.Contains(first, ".") {
		if s.test || !r.Pure {
			return ""
		}
		for std, why := range pureStd {
			if below(path, std) {
				return "the package is pure: " + why
			}
		}
		return ""
	}
	return bannedLib(s, r, path)
}

func bannedInside(s source, r features.Rules, to string) string {
	target := features.RulesOf(to)
	// A model test may run the real rules of another role, if those need nothing but the shared types.
	if s.test && target.Pure && target.Layer <= features.LibraryLayer {
		return ""
	}
	for _, n := range never {
		if below(s.folder, n.from) && below(to, n.to) {
			return n.why
		}
	}
	tests := s.test || r.Helper
	switch {
	case target.Helper && !tests:
		return "a test helper, for tests alone"
	case tests, to == s.folder:
		return ""
	case below(s.folder, "shared/base") && !below(to, "shared/base") && to != "shared/ci":
		return "shared/base is below all features"
	case target.Layer > r.Layer:
		return fmt.Sprintf("the layer %s is above the layer %s", target.Layer, r.Layer)
	case r.Pure && !target.Pure:
		return "a pure package imports only pure packages"
	case server(to) != "" && server(to) == server(s.folder):
		if below(to, s.folder) || target.Visible != "" && below(s.folder, target.Visible) {
			return ""
		}
		return "it is not visible here; pass what both packages need through the parent that wires them"
	case matches(to, r.May):
		return ""
	case r.Layer == features.StdLayer && !r.Pure:
		return "its layer imports only what may= lists in features.txt"
	case target.Common, below(to, "shared/"+features.Of(s.folder)):
		return ""
	default:
		return "add it to the package's may= in features.txt"
	}
}

func bannedLib(s source, r features.Rules, path string) string {
	best := -1
	for i, l := range libs {
		if below(path, l.path) && (best < 0 || len(l.path) > len(libs[best].path)) {
			best = i
		}
	}
	if best < 0 {
		return "not in the table of libraries: say where it may be used and why"
	}
	if s.test || r.Helper {
		return ""
	}
	l := libs[best]
	if slices.Contains(l.only, "*") {
		switch {
		case slices.Contains(l.only, s.folder):
			return ""
		case r.Pure:
			return "the package is pure and this library is not in its words: " + l.why
		case r.Layer == features.StdLayer && !below(s.folder, "agent/runs/stepinit"):
			return "its layer uses only the standard library"
		}
		return ""
	}
	if matches(s.folder, l.only) {
		return ""
	}
	return l.why
}
