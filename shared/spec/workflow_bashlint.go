package spec

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This file warns of Bash syntax that sh reads in another way, without stopping. Syntax that stops it needs no warning.

const codeBashSyntax = "bash_syntax"

var (
	bashCommands  = words(`source pushd popd shopt mapfile readarray compgen`)
	bashVariables = words(`PIPESTATUS BASH_REMATCH BASH_SOURCE OSTYPE EUID SECONDS`)
)

// mayBeDash reports whether the shell may be the sh of Debian and Ubuntu. That of BusyBox knows more of Bash's syntax.
func (l *failureLint) mayBeDash() bool {
	busybox := strings.Contains(l.role.image, "alpine") || strings.Contains(l.role.image, "busybox")
	return l.shell == "dash" || (l.shell == "sh" && !busybox)
}

func (l *failureLint) lacksBash() bool {
	return l.shell == "sh" || l.shell == "dash" || l.shell == "ash"
}

func (l *failureLint) bashHint() string {
	if l.file.list != nil {
		return "set shell: bash -eo pipefail"
	}
	return "run it with bash -eo pipefail -c"
}

func (l *failureLint) warnOfBash(at syntax.Pos, what, effect, portable string) {
	l.warn(at, codeBashSyntax, portable+", or "+l.bashHint(), "%s is Bash syntax, and %s may %s", what, l.shell, effect)
}

// bashStatement examines one statement. A command that the shell lacks goes unnoticed only if its status is tested.
func (l *failureLint) bashStatement(stmt *syntax.Stmt, tested bool) {
	if !l.lacksBash() {
		return
	}
	for _, r := range stmt.Redirs {
		if l.mayBeDash() && (r.Op == syntax.RdrAll || r.Op == syntax.AppAll) {
			l.warnOfBash(r.OpPos, r.Op.String(), "run the command in the background and ignore its failure", "write "+r.Op.String()[1:]+"FILE 2>&1")
		}
	}
	const wrongResult = "take the wrong branch"
	c := callOf(stmt.Cmd)
	_, arithmetic := stmt.Cmd.(*syntax.ArithmCmd)
	_, brackets := stmt.Cmd.(*syntax.TestClause)
	switch {
	case arithmetic:
		l.warnOfBash(stmt.Pos(), "(( ))", "run its contents as a command", "use [ ] or $(( ))")
	case !tested:
	case slices.Contains(bashCommands, c.name) && (c.name != "source" || l.mayBeDash()):
		l.warnOfBash(stmt.Pos(), c.name, wrongResult, "use a POSIX command")
	case !l.mayBeDash():
	case brackets:
		l.warnOfBash(stmt.Pos(), "[[", wrongResult, "use [ ] or case")
	case (c.name == "[" || c.name == "test") && slices.Contains(c.args, "=="):
		l.warnOfBash(stmt.Pos(), "==", wrongResult, "compare with =")
	}
}

// bashWords warns of the expansions that sh does not perform.
func (l *failureLint) bashWords() {
	if !l.lacksBash() {
		return
	}
	syntax.Walk(l.file.File, func(n syntax.Node) bool {
		switch n := n.(type) {
		case *syntax.WordIter:
			l.braces(n.Items)
		case *syntax.CallExpr:
			l.braces(n.Args)
		case *syntax.SglQuoted:
			if n.Dollar && l.mayBeDash() {
				l.warnOfBash(n.Pos(), "$'...'", "keep the $ and the backslashes", "use printf")
			}
		case *syntax.ParamExp:
			ofBash := n.Param != nil && n.Exp == nil && slices.Contains(bashVariables, n.Param.Value)
			if ofBash && !strings.Contains(l.file.text, n.Param.Value+"=") {
				l.warnOfBash(n.Pos(), "$"+n.Param.Value, "leave it empty", "avoid the variable")
			}
		}
		return true
	})
}

func (l *failureLint) braces(list []*syntax.Word) {
	isExpansion := func(part syntax.WordPart) bool {
		_, ok := part.(*syntax.BraceExp)
		return ok
	}
	for _, word := range list {
		if word.End().Offset()-word.Pos().Offset() > MaxName { // bounds the cost of nested braces
			continue
		}
		split := *word // SplitBraces replaces the parts
		syntax.SplitBraces(&split)
		if slices.ContainsFunc(split.Parts, isExpansion) {
			l.warnOfBash(word.Pos(), "brace expansion", "pass the braces on as text", "list the words, quote them")
		}
	}
}
