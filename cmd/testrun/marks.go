package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/build"
	"go/build/constraint"
	"go/doc"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// test is a top-level test, fuzz target or example, with the marks of its file and its doc comment.
type test struct {
	dir  string // relative to the module's root
	file string // relative to the module's root
	name string
	tags []string // the build tags that its file needs
	data []string // the entries of testdata that its file names

	suites []string // //test:suite NAME...
	core   bool     // //test:core, which adds the suite core
	once   bool     // //test:once
	long   bool     // //test:long
	noRace bool     // //test:norace
}

func (t test) endToEnd() bool { return slices.Contains(t.tags, "e2e") }

var (
	testName = regexp.MustCompile(`^(Test|Fuzz)($|\P{Ll})`)
	// markLine also matches common misspellings, which would otherwise have no effect.
	markLine = regexp.MustCompile(`(?i)^//(?:tests?:|\s+tests?:\b)(.*)`)
	dataPath = regexp.MustCompile(`testdata/[\w.-]+`)
)

// otherModules have tests that this program does not run. `make observability` runs those of the alerts,
// `make provider-test` those of the Terraform provider, and the examples' own workflows run theirs.
var otherModules = []string{"deploy/observability", "deploy/terraform-provider-slipway", "deploy/examples"}

// discover returns all tests of the module. It fails for an invalid mark, and for a test that no tier would run.
func discover(root string) ([]test, error) {
	var tests []test
	var problems []error
	err := fs.WalkDir(os.DirFS(root), ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if entry.IsDir() && ignoredDir(path) {
			return fs.SkipDir
		}
		if strings.HasSuffix(path, "_test.go") && !strings.HasPrefix(entry.Name(), ".") {
			found, err := readFile(root, path)
			tests = append(tests, found...)
			problems = append(problems, err)
		}
		return nil
	})
	return tests, errors.Join(append(problems, err)...)
}

func ignoredDir(path string) bool {
	name := filepath.Base(path)
	hidden := name != "." && strings.ContainsAny(name[:1], "._")
	return hidden || name == "testdata" || name == "node_modules" || path == "bin" || slices.Contains(otherModules, path)
}

func readFile(root, path string) ([]test, error) {
	positions := token.NewFileSet()
	defaults := test{dir: filepath.Dir(path), file: path}
	path = filepath.Join(root, path)
	file, err := parser.ParseFile(positions, path, nil, parser.ParseComments|parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	var problems []error
	report := func(at ast.Node, err error) {
		problems = append(problems, fmt.Errorf("%s: %w", positions.Position(at.Pos()), err))
	}
	used := map[*ast.CommentGroup]bool{}
	applyMarks := func(t *test, group *ast.CommentGroup) {
		used[group] = true
		for _, comment := range marksIn(group) {
			if err := t.mark(comment.Text); err != nil {
				report(comment, err)
			}
		}
	}

	defaults.tags = buildTags(file)
	defaults.data = namedData(file, defaults.dir)
	switch strings.Join(defaults.tags, ",") {
	case "":
		defaults.suites = []string{"unit"}
	case "e2e":
		defaults.suites = []string{"e2e"}
	}
	for _, group := range file.Comments {
		if group.Pos() < file.Package {
			applyMarks(&defaults, group)
		}
	}
	platform := build.Default
	platform.BuildTags = defaults.tags
	compiled, err := platform.MatchFile(filepath.Split(path))
	if err != nil {
		return nil, err
	}

	var tests []test
	opening := map[token.Pos]bool{}
	for _, function := range testFunctions(file) {
		t := defaults
		t.name = function.Name.Name
		applyMarks(&t, function.Doc)
		if len(t.tags) == 0 && !slices.Equal(t.suites, []string{"unit"}) {
			report(function, fmt.Errorf("go test would run %s: call testkit.Integration, or give its file a build tag", t.name))
		}
		if opensWithIntegration(function) {
			t.suites = []string{"integration"}
			opening[function.Body.List[0].Pos()] = true
		}
		if t.core && !slices.Equal(t.suites, []string{"integration"}) {
			report(function, fmt.Errorf("%s is no integration test: replace //test:core by //test:suite e2e core, or remove it", t.name))
		} else if t.core {
			t.suites = append(t.suites, "core")
		}
		if !compiled {
			report(function, fmt.Errorf("%s belongs to no tier: its file is not compiled on this platform", t.name))
		} else if len(t.suites) == 0 {
			report(function, fmt.Errorf("%s belongs to no tier: mark it with //test:suite NAME", t.name))
		}
		tests = append(tests, t)
	}
	for _, group := range file.Comments {
		if !used[group] && len(marksIn(group)) > 0 {
			report(group, errors.New("this mark has no effect: put it directly above a test, or above the package clause"))
		}
	}
	ast.Inspect(file, func(node ast.Node) bool {
		// Anywhere else, the call would skip a test that the suite integration does not have.
		if isIntegrationCall(node) && !opening[node.Pos()] {
			report(node, errors.New("testkit.Integration must be the first statement of a top-level test"))
		}
		return true
	})
	return tests, errors.Join(problems...)
}

func opensWithIntegration(function *ast.FuncDecl) bool {
	return len(function.Body.List) > 0 && isIntegrationCall(function.Body.List[0])
}

func isIntegrationCall(node ast.Node) bool {
	statement, ok := node.(*ast.ExprStmt)
	if !ok {
		return false
	}
	call, ok := statement.X.(*ast.CallExpr)
	return ok && types.ExprString(call.Fun) == "testkit.Integration"
}

// namedData returns the entries of dir/testdata that occur in a file's string literals.
func namedData(file *ast.File, dir string) []string {
	var paths []string
	ast.Inspect(file, func(node ast.Node) bool {
		if literal, ok := node.(*ast.BasicLit); ok {
			for _, name := range dataPath.FindAllString(literal.Value, -1) {
				paths = append(paths, dir+"/"+name)
			}
		}
		return true
	})
	return paths
}

func marksIn(group *ast.CommentGroup) []*ast.Comment {
	if group == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(group.List), func(c *ast.Comment) bool { return !markLine.MatchString(c.Text) })
}

// mark applies one //test: line. Text after a second // is a comment.
func (t *test) mark(line string) error {
	text, _, _ := strings.Cut(markLine.FindStringSubmatch(line)[1], "//")
	words := strings.Fields(strings.ReplaceAll(text, ",", " "))
	if len(words) > 1 && words[0] == "suite" {
		t.suites = words[1:]
		for _, name := range t.suites {
			if _, err := findSuite(name); err != nil {
				return err
			}
		}
		return nil
	}
	switch strings.Join(words, " ") {
	case "core":
		t.core = true
	case "once":
		t.once = true
	case "long":
		t.long = true
	case "norace":
		t.noRace = true
	default:
		return fmt.Errorf("invalid mark %q: want //test:suite NAME..., //test:core, //test:once, //test:long or //test:norace", line)
	}
	return nil
}

// buildTags returns the tags that a file's //go:build line requires on Linux.
func buildTags(file *ast.File) []string {
	for _, group := range file.Comments {
		for _, comment := range group.List {
			expr, err := constraint.Parse(comment.Text)
			if err == nil && comment.Pos() < file.Package {
				return requiredTags(expr)
			}
		}
	}
	return nil
}

func requiredTags(expr constraint.Expr) []string {
	switch e := expr.(type) {
	case *constraint.AndExpr:
		return append(requiredTags(e.X), requiredTags(e.Y)...)
	case *constraint.TagExpr:
		if e.Tag != "linux" && e.Tag != "unix" {
			return []string{e.Tag}
		}
	}
	return nil
}

// testFunctions returns the functions that go test runs.
func testFunctions(file *ast.File) []*ast.FuncDecl {
	runnable := map[string]bool{}
	for _, example := range doc.Examples(file) {
		runnable["Example"+example.Name] = example.Output != "" || example.EmptyOutput
	}
	var functions []*ast.FuncDecl
	for _, declaration := range file.Decls {
		f, ok := declaration.(*ast.FuncDecl)
		if !ok || f.Recv != nil || f.Name.Name == "TestMain" {
			continue
		}
		if testName.MatchString(f.Name.Name) || runnable[f.Name.Name] {
			functions = append(functions, f)
		}
	}
	return functions
}
