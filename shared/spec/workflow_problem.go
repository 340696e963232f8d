package spec

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr/suggest"
)

// Severity says whether a problem keeps the workflow from running.
type Severity string

// The severities.
const (
	Error   Severity = "error"
	Warning Severity = "warning"
)

// The codes of problems; they are part of the interface and never change.
const (
	codeInternal   = "internal"
	codeLimit      = "limit"
	codeEncoding   = "encoding"
	codeSyntax     = "syntax"
	codeAlias      = "alias"
	codeDuplicate  = "duplicate"
	codeUnknownKey = "unknown_key"
	codeLater      = "not_available"
	codeMissing    = "missing"
	codeType       = "type"
	codeValue      = "value"
	codeFloat      = "unquoted_float"
	codeTemplate   = "template"
	codeExpr       = "expression"
	codeUntrusted  = "untrusted"
	codeUnknownID  = "unknown_step"
	codeCycle      = "cycle"
	codeCollision  = "collision"
	codeLatest     = "latest_tag"
	codeCached     = "cached_artifact"
	codeConstantIf = "constant_if"
	codeOutput     = "undeclared_output"
	codeErrexit    = "no_errexit"
	codeExclude    = "unused_exclude"
	codeInclude    = "include"
	codeMore       = "more"
)

// Problem is one thing that is wrong, or unwise, in a file. Line and Col are
// 1-based (Col in characters); both are 0 for what concerns the whole file.
type Problem struct {
	File     string   `json:"file"`
	Line     int      `json:"line"`
	Col      int      `json:"col"`
	Severity Severity `json:"severity"`
	Code     string   `json:"code"`
	Msg      string   `json:"msg"`
	Hint     string   `json:"hint,omitempty"`
	Excerpt  string   `json:"excerpt,omitempty"` // the line, and a caret below it
}

// String renders the problem as file:line:col: severity: message (hint), with
// its excerpt below.
func (p Problem) String() string {
	var b strings.Builder
	b.WriteString(p.File)
	if p.Line > 0 {
		fmt.Fprintf(&b, ":%d:%d", p.Line, p.Col)
	}
	fmt.Fprintf(&b, ": %s: %s", p.Severity, p.Msg)
	if p.Hint != "" {
		fmt.Fprintf(&b, " (%s)", p.Hint)
	}
	if p.Excerpt != "" {
		b.WriteString("\n" + p.Excerpt)
	}
	return b.String()
}

// Problems are the problems of one file by position. At most MaxProblems are
// listed; a last one then says how many more there are.
type Problems []Problem

// Error renders every problem.
func (ps Problems) Error() string {
	lines := make([]string, len(ps))
	for i, p := range ps {
		lines[i] = p.String()
	}
	return strings.Join(lines, "\n")
}

// Errors returns the problems that keep the workflow from running.
func (ps Problems) Errors() Problems { return ps.of(Error) }

// Warnings returns the other problems.
func (ps Problems) Warnings() Problems { return ps.of(Warning) }

func (ps Problems) of(s Severity) Problems {
	var out Problems
	for _, p := range ps {
		if p.Severity == s {
			out = append(out, p)
		}
	}
	return out
}

func (ps Problems) failed() bool {
	return slices.ContainsFunc(ps, func(p Problem) bool { return p.Severity == Error })
}

// Err returns nil without errors, else an error for people: of kind Unsupported
// when the file only asks for what this version lacks, else of kind Invalid.
// errors.As finds the Problems in it.
func (ps Problems) Err() error {
	errs := ps.Errors()
	if len(errs) == 0 {
		return nil
	}
	kind := ci.Unsupported
	for _, p := range errs {
		if p.Code != codeLater {
			kind = ci.Invalid
		}
	}
	return ci.Errorf(kind, "cannot use this workflow:\n%w", errs)
}

// maxFound is how many problems are kept to choose those to list from; more are
// only counted, and a file of nothing else costs no more than a good one.
const maxFound = 20 * MaxProblems

// count is how many problems there are.
func (p *parser) count() int { return len(p.found) + p.beyond }

// full counts a problem that is one too many.
func (p *parser) full(sev Severity) bool {
	if len(p.found) < maxFound {
		return false
	}
	p.beyond++
	p.failed = p.failed || sev == Error
	return true
}

// warning identifies a warning, which each copy of an expanded step would repeat.
type warning struct {
	line, col int
	code      string
}

// add notes a problem, which is worded only when it is kept.
func (p *parser) add(sev Severity, line, col int, code, hint, format string, args ...any) {
	if sev == Error {
		p.errors++
	} else if p.warned[warning{line, col, code}] || p.source.silenced(line, code) {
		return
	} else {
		p.warned[warning{line, col, code}] = true
	}
	if p.full(sev) {
		return
	}
	p.found = append(p.found, Problem{
		File: p.source.file, Line: line, Col: col, Severity: sev, Code: code, Hint: hint, Msg: fmt.Sprintf(format, args...),
	})
}

func (p *parser) errorAt(line, col int, code, hint, format string, args ...any) {
	p.add(Error, line, col, code, hint, format, args...)
}

func (p *parser) errorf(n *yaml.Node, code, hint, format string, args ...any) {
	p.add(Error, n.Line, n.Column, code, hint, format, args...)
}

func (p *parser) warnf(n *yaml.Node, code, hint, format string, args ...any) {
	p.add(Warning, n.Line, n.Column, code, hint, format, args...)
}

// finish sorts what was found, drops repetitions (an alias is read once for
// each use), and adds excerpts.
func (p *parser) finish() Problems {
	slices.SortStableFunc(p.found, func(a, b Problem) int {
		return cmp.Or(
			cmp.Compare(a.Line, b.Line), cmp.Compare(a.Col, b.Col),
			cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Code, b.Code), cmp.Compare(a.Msg, b.Msg),
		)
	})
	all := slices.CompactFunc(p.found, func(a, b Problem) bool { return a == b })
	listed := all[:min(len(all), MaxProblems)]
	for i := range listed {
		file, line := p.source.locate(listed[i].Line)
		listed[i].File, listed[i].Line, listed[i].Excerpt = file.file, line, file.excerpt(line, listed[i].Col)
		if listed[i].Severity == Error {
			listed[i].Hint = cmp.Or(file.invisibleCause(line, listed[i].Code), listed[i].Hint)
		}
	}
	more := len(all) - len(listed) + p.beyond
	if more == 0 {
		return slices.Clip(listed)
	}
	sev := Warning
	if p.failed || Problems(all[len(listed):]).failed() {
		sev = Error // the rest alone keeps the workflow from running
	}
	return append(slices.Clip(listed), Problem{
		File: p.source.file, Severity: sev, Code: codeMore, Msg: fmt.Sprintf("and %d more problems", more),
		Hint: "fix the first ones and check again",
	})
}

// suggestion is suggest.Hint within a budget: a file of nothing but wrong names
// must not cost more than a good one.
func (p *parser) suggestion(name string, known []string) string {
	if p.budget < len(known) {
		return ""
	}
	p.budget -= len(known)
	return suggest.Hint(name, known)
}
