package features

import (
	"cmp"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	e2eTag   = regexp.MustCompile(`(?m)^//go:build (.*[ (])?e2e\b`)
	testFunc = regexp.MustCompile(`(?m)^func (Test\w*)\(\w+ \*testing\.T\)`)
)

// module is what the table must cover.
type module struct {
	paths []string            // of files and directories
	tests map[string][]string // the end-to-end tests of each file
}

func readModule(t *testing.T) module {
	t.Helper()
	root := os.DirFS("../../..")
	m := module{tests: map[string][]string{}}
	err := fs.WalkDir(root, ".", func(name string, d fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		ignored := name == "bin" || name == "out" || d.Name() == "node_modules" || d.Name()[0] == '.'
		if ignored && d.IsDir() {
			return fs.SkipDir
		}
		m.paths = append(m.paths, name)
		if !strings.HasSuffix(name, "_test.go") || strings.Contains(name, "/testdata/") {
			return nil
		}
		source, err := fs.ReadFile(root, name)
		if err != nil {
			return err
		}
		header, _, _ := strings.Cut(string(source), "\npackage ")
		if strings.HasPrefix(header, "package ") || !e2eTag.MatchString(header) {
			return nil
		}
		for _, found := range testFunc.FindAllSubmatch(source, -1) {
			m.tests[name] = append(m.tests[name], string(found[1]))
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if len(m.tests) == 0 {
		t.Fatal("found no end-to-end tests")
	}
	return m
}

//test:norace // reads the whole module, without goroutines
func TestTable(t *testing.T) {
	parsed := mustParse(t, text)
	m := readModule(t)
	t.Run("files", func(t *testing.T) { checkFiles(t, m) })
	t.Run("names", func(t *testing.T) { checkNames(t, parsed, m) })
	t.Run("end-to-end tests", func(t *testing.T) { checkTests(t, parsed, m) })
	t.Run("entries", func(t *testing.T) { checkEntries(t, parsed, m) })
	t.Run("layout", func(t *testing.T) { checkLayout(t, parsed) })
}

func checkFiles(t *testing.T, m module) {
	for _, name := range m.paths {
		browserTest := strings.HasPrefix(name, "coordinator/web/ui/tests/") && strings.HasSuffix(name, ".spec.ts")
		needed := browserTest || path.Ext(name) == ".go" || strings.HasPrefix(name, "deploy/")
		if needed && Of(name) == "" {
			t.Errorf("%s has no feature: add it or its directory to a section of features.txt", name)
		}
		// An entry for the module's root would cover every path, so its files are listed by name.
		inRoot := path.Dir(name) == "."
		if path.Ext(name) == ".go" && !inRoot && Of(path.Dir(name)) == "" {
			t.Errorf("the package of %s has no feature: add %s to a section of features.txt", name, path.Dir(name))
		}
	}
}

// spanning has the packages of a role that are in no feature's directory, because all features share their types.
var spanning = []string{
	"coordinator/api", "coordinator/state", "coordinator/web",
	"shared/ci", "shared/service", "shared/spec", "shared/version", "shared/wire", "cmd/slipway/e2e",
}

// checkNames requires that one search for a feature's name finds its code.
func checkNames(t *testing.T, parsed *table, m module) {
	for _, name := range m.paths {
		if path.Ext(name) != ".go" {
			continue
		}
		dir := path.Dir(name)
		group := grouped.FindString(dir)
		if group != "" && !slices.Contains(spanning, group) && parsed.namedBy(group) != Of(dir) {
			t.Errorf("%s: move the package to %s/FEATURE, and list it only in that feature's section", dir, path.Dir(group))
		}
		if RulesOf(dir).Prefixed && parsed.namedBy(name) == "" {
			t.Errorf("%s: name the file FEATURE_%s, with one of %v", name, path.Base(name), Names)
		}
	}
}

func checkTests(t *testing.T, parsed *table, m module) {
	for file, names := range m.tests {
		ofFile, _ := parsed.match(file) // checkEntries reports ties
		ofFile.feature = cmp.Or(ofFile.feature, parsed.namedBy(file), parsed.namedBy(grouped.FindString(file)))
		for _, name := range names {
			own, listed := parsed.exact[name]
			if !listed && ofFile.feature == "" {
				t.Errorf("%s needs more than its directory's feature: add %s to the section of features.txt that it tests", name, file)
			}
			if listed && own.feature == ofFile.feature {
				t.Errorf("features.txt:%d: %s has the feature of its file: remove the line", own.line, name)
			}
			if listed && OfTest(file, name) != own.feature {
				t.Errorf("features.txt:%d: only a name that starts with TestE2E can be listed: list %s instead", own.line, file)
			}
		}
	}
}

// checkEntries finds ties, and entries that decide nothing.
func checkEntries(t *testing.T, parsed *table, m module) {
	used := map[string]bool{}
	for _, name := range m.paths {
		e, err := parsed.match(name)
		if err != nil {
			t.Error(err)
		}
		used[e.pattern] = true
		for _, test := range m.tests[name] {
			used[test] = true
		}
	}
	for _, e := range parsed.entries {
		if !used[e.pattern] {
			t.Errorf("features.txt:%d: %s matches nothing, or only what more specific entries match: correct or remove it", e.line, e.pattern)
		}
	}
}

func checkLayout(t *testing.T, parsed *table) {
	var sections []string
	for i, e := range parsed.entries {
		if i == 0 || e.feature != parsed.entries[i-1].feature {
			sections = append(sections, e.feature)
			continue
		}
		previous := parsed.entries[i-1]
		if e.pattern < previous.pattern {
			t.Errorf("features.txt:%d: move %s above %s to keep the section sorted", e.line, e.pattern, previous.pattern)
		}
	}
	if !slices.Equal(sections, Names) {
		t.Errorf("features.txt has the sections %v: give it one for each of %v, in that order", sections, Names)
	}
}
