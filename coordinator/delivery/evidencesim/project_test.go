package evidencesim

import (
	"fmt"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
)

type tree = map[string]string

// The files that tests may read, and those that none does.
var (
	codeFiles  = []string{"api/code", "api/conf", "lib/rate", "lib/util"}
	otherFiles = []string{"api/README", "docs/guide", "web/page"}
)

// passes is the one definition of a test: all its files exist, none is broken, and no two of them clash.
func passes(reads []string, files tree) bool {
	clashes := 0
	for _, name := range reads {
		if files[name] == "" || strings.HasPrefix(files[name], "broken") {
			return false
		}
		if strings.HasPrefix(files[name], "clash") {
			clashes++
		}
	}
	return clashes < 2
}

// test is a step of the project's workflows. Its lists of files are truthful: they cover what it reads.
type test struct {
	id    string
	reads []string
	// form says how it executes, and filter how it avoids that.
	form, filter string
	// parallel steps wait for no other.
	parallel bool
}

var (
	forms   = []string{"plain", "plain", "upload", "skip_with", "child", "child of branch", "child without ref"}
	filters = []string{"", "if_changed", "if_changed", "if_changed", "sources", "sources that exclude", "reuse", "reuse and if_changed"}
)

// project is a service with random tests and a random way to select them.
type project struct {
	dir   string // of the link
	tests []test
	// paths filters the events, and split uses one workflow for pull requests and another for pushes.
	paths, split bool
	// filteredImage gives the step that builds the image an if_changed.
	filteredImage bool
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

func newProject(r *rand.Rand) *project {
	p := &project{dir: pick(r, []string{"", "api"}), paths: r.IntN(4) == 0, split: r.IntN(3) == 0, filteredImage: r.IntN(5) == 0}
	for range 1 + r.IntN(3)/2 {
		p.addTest(r)
	}
	return p
}

func (p *project) addTest(r *rand.Rand) {
	t := test{id: fmt.Sprint("t", len(p.tests)), form: pick(r, forms), filter: pick(r, filters), parallel: r.IntN(2) == 0}
	for _, i := range r.Perm(len(codeFiles))[:1+r.IntN(3)] {
		t.reads = append(t.reads, codeFiles[i])
	}
	p.tests = append(p.tests, t)
}

func list(items []string) string { return `["` + strings.Join(items, `", "`) + `"]` }

// keys returns the keys of a test's filter, for the step that starts the work and for the one that reads the files.
func (t test) keys() (first, reader string) {
	if strings.Contains(t.filter, "if_changed") {
		first = ", if_changed: " + list(t.reads)
	}
	switch {
	case t.filter == "sources":
		reader = ", sources: " + list(t.reads)
	case t.filter == "sources that exclude":
		reader = `, sources: ["!docs", "!web"], skip_if_passed: true`
	case strings.HasPrefix(t.filter, "reuse"):
		reader = ", skip_if_passed: true, sources: " + list(t.reads)
	}
	if t.parallel {
		first += ", needs: []"
	}
	return first, reader
}

// steps returns a test's steps, and those of its child workflow if it has one.
func (t test) steps() (steps, child string) {
	first, reader := t.keys()
	check := "run: check " + strings.Join(t.reads, " ")
	switch t.form {
	case "plain":
		return fmt.Sprintf("  - { id: %s, %s%s%s }\n", t.id, check, first, reader), ""
	case "upload":
		return fmt.Sprintf("  - { id: %s, run: upload %s%s }\n", t.id, strings.Join(t.reads, " "), first), ""
	case "skip_with":
		return fmt.Sprintf("  - { id: pre-%s, run: prepare%s }\n  - { id: %[1]s, skip_with: [pre-%[1]s], %[3]s%[4]s }\n", t.id, first, check, reader), ""
	}
	ref := map[string]string{"child": `, ref: "${{ run.sha }}"`, "child of branch": `, ref: "${{ ref.branch }}"`}[t.form]
	return fmt.Sprintf("  - { id: %s, trigger: { workflow: %[1]s%s }%s }\n", t.id, ref, first), fmt.Sprintf("  - { id: %s, %s%s }\n", t.id, check, reader)
}

// declaresFiles reports whether the test's own keys tell a linked directory about its files.
func (t test) declaresFiles() bool {
	return strings.Contains(t.filter, "if_changed") || (t.filter != "" && t.form != "upload")
}

// files returns the project's configuration.
func (p *project) files() tree {
	const head = "timeout: 24h\ndefaults: { image: 'go@sha256:" + digest + "' }\nsteps:\n"
	at := func(name string) string { return path.Join(p.dir, ".slipway", name+".yaml") }
	files := tree{}
	var steps string
	var undeclared []string
	for _, t := range p.tests {
		own, child := t.steps()
		steps += own
		if child != "" {
			files[at(t.id)] = head + child
		}
		if !t.declaresFiles() {
			undeclared = append(undeclared, t.reads...)
		}
	}
	steps += "  - { id: image, run: build, outputs: [ref]"
	if p.filteredImage {
		steps += ", if_changed: [api/code]"
	}
	steps += " }\n"
	var paths string
	if p.paths {
		paths = ", paths: " + list(append(slices.Clone(codeFiles), path.Join(p.dir, ".slipway")))
	}
	push := "push: { branches: [main]" + paths + " }"
	pull := "pull_request: { branches: [main]" + paths + " }"
	release := "test"
	files[at("test")] = "on: { " + push + ", " + pull + " }\n" + head + steps
	if p.split {
		release = "build"
		files[at("test")] = "on: { " + pull + " }\n" + head + steps
		files[at("build")] = "on: { " + push + " }\n" + head + steps
	}
	files[at("service")] = "service: api\nrelease: { workflow: " + release + ", image: '${{ steps.image.outputs.ref }}' }\n" +
		"deploy: { replicas: 0 }\nenvironments: { preview: { from: pull_request } }\n"
	if p.dir != "" && len(undeclared) > 0 {
		files[at("service")] += "sources: " + list(slices.Compact(slices.Sorted(slices.Values(undeclared)))) + "\n"
	}
	return files
}

// testsOf returns what each test of a tree reads. It looks only at the commands in the files, and at no filter.
func testsOf(files tree) (tests [][]string) {
	for name, text := range files {
		if !strings.Contains(name, ".slipway/") {
			continue
		}
		for _, rest := range strings.Split(text, "run: ")[1:] {
			words := strings.Fields(rest[:strings.IndexAny(rest, ",}")])
			if words[0] == "check" || words[0] == "upload" {
				tests = append(tests, words[1:])
			}
		}
	}
	return tests
}
