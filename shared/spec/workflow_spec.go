// Package spec reads workflow files: bytes to a validated ci.Workflow, or every
// problem of the file at once, each with its place, an excerpt and what to do.
//
// It is pure: the same bytes, and the same included files, give the same answer. Any
// input is bounded in time and memory by the limits below, whatever it holds.
package spec

import (
	"path"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

// The limits of a workflow file.
const (
	MaxBytes       = 1 << 20
	MaxDepth       = 32     // levels of nested lists and mappings
	MaxNodes       = 50_000 // values, counted with aliases written out
	MaxSteps       = 2_000  // those of finally included
	MaxParams      = 200
	MaxExpressions = 2_000     // different ones
	MaxProblems    = 100       // listed; the rest is counted
	MaxEnv         = 256 << 10 // bytes of the workflow's environment, and of a step's
	// MaxName and MaxDescription are bytes of the workflow's: each event and each row of a
	// list has the one or the other.
	MaxName        = 256
	MaxDescription = 4 << 10
)

// Options say how to read a file.
type Options struct {
	// File names the file in problems; without its folder and extension it is
	// the name of a workflow that does not give one.
	File string
	// Fencing is the fleet's, which lost_after of a step must fit; default that of
	// a fleet that has none configured.
	Fencing ci.Fencing
	// Include reads included files. If it is nil, include is an error.
	Include IncludeFunc
	// Files, if set, lets Parse warn of a path filter that matches no file.
	Files FileLister
}

// Parse reads a workflow file. The workflow is nil exactly when a problem is an
// error; warnings come with a workflow. It never panics.
//
// A service file with the key `build` is read as the workflow that builds its image.
func Parse(src []byte, opt Options) (w *ci.Workflow, problems Problems) {
	return parseWith(src, opt, func(p *parser, root *yaml.Node) {
		if buildsItself(root) {
			(&serviceReader{parser: p, dir: projectDir(opt.File)}).read(root)
		} else {
			p.workflow(root)
		}
	})
}

// parseWith loads a document and has read fill the parser's workflow from it.
func parseWith(src []byte, opt Options, read func(*parser, *yaml.Node)) (w *ci.Workflow, problems Problems) {
	p := newParser(src, opt)
	defer func() {
		if r := recover(); r != nil {
			p.errorAt(1, 1, codeInternal, "", "this file cannot be read: %v", r)
			w, problems = nil, p.finish()
		}
	}()
	if root := p.load(); root != nil {
		read(p, root)
	}
	if p.errors == 0 {
		p.expandPlatforms()
	}
	problems = p.finish()
	if problems.failed() {
		return nil, problems
	}
	return p.w, problems
}

// parser holds what is known while one file is read.
type parser struct {
	source   source
	found    []Problem
	beyond   int  // problems that were only counted, as maxFound were there
	failed   bool // one of those was an error
	w        *ci.Workflow
	defaults ci.Step     // what every step starts from
	steps    []*stepNode // beside w.Steps
	uses     []use       // of expressions, checked when all names are known
	allIDs   []string    // of the steps, for suggestions
	order    *graph
	budget   int // comparisons left for "did you mean"
	fencing  ci.Fencing
	idPrefix string // of generated step ids, in place of "step"

	defaultKeys   *mapping // defaults as written, or nil
	errors        int      // how many were reported, repetitions included
	warned        map[warning]bool
	skipped       []*yaml.Node // the step ids in environments
	onEnvironment string       // the environment directly under on
	extended      *ci.Workflow // that uploaded steps are added to
	serviceIfs    serviceIfs

	skipIfPassed  bool     // of the workflow
	toolCache     []string // of the workflow
	allowsFailure bool     // some step has a need with allow_failure
	readsHost     bool     // some cache key has host.platform
	expansion
	inclusion
	advice
}

func newParser(src []byte, opt Options) *parser {
	return &parser{
		source: newSource(opt.File, src),
		w:      &ci.Workflow{Version: 1, Name: defaultName(opt.File), Dispatch: true},
		budget: 50_000, fencing: opt.Fencing.WithDefaults(), warned: map[warning]bool{},
		expansion: expansion{
			binder: expr.Binder{Limit: MaxExpressions}, groups: map[string]*group{},
			bound: map[*yaml.Node]bool{}, templates: map[string]*stepTemplate{},
		},
		serviceIfs: serviceIfs{nodes: map[*yaml.Node]bool{}, constants: map[string]*bool{}},
		inclusion:  inclusion{includeReader: opt.Include, included: map[Include]bool{}},
		advice:     advice{advised: map[advised]bool{}, doubted: map[[2]int]bool{}, fileLister: opt.Files, mentions: map[string]mention{}},
	}
}

// defaultName is the name of a workflow whose file does not give one.
func defaultName(file string) string {
	base := path.Base(strings.ReplaceAll(file, `\`, "/"))
	base = strings.TrimSuffix(base, path.Ext(base))
	if base == "" || base == "." || base == "/" {
		return "workflow"
	}
	return strings.ToValidUTF8(base[:min(len(base), MaxName)], "")
}

// stepNode is where the parts of a step stand in the file.
type stepNode struct {
	node  *yaml.Node
	m     *mapping
	needs map[string]*yaml.Node // each id of needs
	has   bool                  // needs was written
	// allowFailure has the ids of needs that have allow_failure.
	allowFailure map[string]bool
	// siblings is how many steps of the same group precede it. It does not wait for them.
	siblings int
}
