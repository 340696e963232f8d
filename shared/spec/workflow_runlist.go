package spec

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"mvdan.cc/sh/v3/syntax"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/workflow/expr"
)

const (
	codeUncheckedChain = "unchecked_chain"

	// statusCheck repeats the last exit status as that of a command, which -e then sees. It does
	// nothing after set +e, and it shares a line so that the script's line numbers stay.
	statusCheck = "(exit $?); "
	// maxCheckedScript bounds the recursion of the shell parser, in bytes of script.
	maxCheckedScript = 64 << 10
)

var (
	testCommands = words(`[ test true false which type hash grep egrep fgrep pgrep pidof cmp getent mountpoint`)
	// A chain that ends in one of these uses the status of its first commands. "&& true" and "&& :"
	// are idioms for ignoring a failure.
	branchCommands = words(`exit return break continue true false :`)
)

// runList is the script of a run list.
type runList struct {
	script string
	items  []*yaml.Node
	starts []int // offset of each item in script
	checks []int // offsets at which to insert statusCheck
}

func (l *runList) add(n *yaml.Node) {
	for _, item := range oneOrMore(n) {
		if item.Kind == yaml.SequenceNode {
			l.add(item)
			continue
		}
		start := 0
		if last := len(l.items) - 1; last >= 0 {
			start = l.starts[last] + len(l.items[last].Value) + len("\n")
		}
		l.items, l.starts = append(l.items, item), append(l.starts, start)
	}
}

// itemAt returns the index of the item that contains an offset of the script.
func (l *runList) itemAt(offset uint) int {
	i, _ := slices.BinarySearch(l.starts, int(offset)+1)
	return max(0, i-1)
}

// endsItem reports whether the text at next, which follows a statement, is in a later item.
func (l *runList) endsItem(stmt *syntax.Stmt, next syntax.Pos) bool {
	return next.IsValid() && int(next.Offset()) <= len(l.script) && l.itemAt(next.Offset()) > l.itemAt(stmt.End().Offset()-1)
}

// checkChains makes an item such as "cd web && make" or "! grep x" fail the step. The -e of a shell
// ignores a negated command, and the failure of every command of such a chain but the last.
func (p *parser) checkChains(run *yaml.Node, s *ci.Step) {
	ignorable := strings.Contains(s.Run, "&&") || strings.Contains(s.Run, "! ") || strings.Contains(s.Run, "!\t")
	if !isPOSIX(s.Shell) || !ignorable || expr.HasTemplate(s.Run) { // a template has its own error
		return
	}
	l := &runList{script: s.Run}
	if l.add(run); len(l.items) < 2 {
		return
	}
	const unchecked, remedy = "cannot make a failure before && or after ! stop the step, because ", "write one script instead of a list, and append || exit to such commands"
	if len(s.Run) > maxCheckedScript {
		p.errorf(run, codeLimit, remedy, unchecked+"the run list is longer than %d KiB", maxCheckedScript>>10)
		return
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(s.Run), "")
	if err != nil {
		p.errorf(run, codeSyntax, remedy, unchecked+"the run list cannot be parsed as a shell script: %v", err)
		return
	}
	syntax.Walk(file, func(n syntax.Node) bool {
		if _, word := n.(*syntax.Word); word { // a command substitution is not an item
			return false
		}
		body, closer := bodyOf(n)
		for i, stmt := range body {
			next := closer
			if i+1 < len(body) {
				next = body[i+1].Pos()
			}
			p.checkChain(l, stmt, next)
		}
		return true
	})
	slices.Sort(l.checks)
	var script strings.Builder
	from := 0
	for _, at := range l.checks {
		script.WriteString(s.Run[from:at] + statusCheck)
		from = at
	}
	s.Run = script.String() + s.Run[from:]
}

// bodyOf returns the statements that a node runs in sequence, and the position of the keyword
// after them if their status would be lost there.
func bodyOf(n syntax.Node) (body []*syntax.Stmt, closer syntax.Pos) {
	switch n := n.(type) {
	case *syntax.File:
		return n.Stmts, closer
	case *syntax.Subshell:
		return n.Stmts, closer
	case *syntax.Block:
		return n.Stmts, n.Rbrace
	case *syntax.CaseItem:
		return n.Stmts, n.OpPos
	case *syntax.ForClause:
		return n.Do, n.DonePos
	case *syntax.WhileClause:
		return n.Do, n.DonePos
	case *syntax.IfClause:
		if n.Else != nil {
			return n.Then, n.Else.Position
		}
		return n.Then, n.FiPos
	default:
		return nil, closer
	}
}

// checkChain decides whether to check the status of a statement before the text at next.
func (p *parser) checkChain(l *runList, stmt *syntax.Stmt, next syntax.Pos) {
	chain := andChain(stmt)
	if len(chain) < 2 && !endsNegated(stmt) {
		return
	}
	// Within an item, the shell's own rules apply.
	if stmt.Background || !l.endsItem(stmt, next) {
		return
	}
	last := chain[len(chain)-1]
	allNegated := !slices.ContainsFunc(chain, func(operand *syntax.Stmt) bool { return !endsNegated(operand) })
	switch {
	case readsStatus(l.script[next.Offset():]):
	case allNegated:
		l.checks = append(l.checks, int(next.Offset()))
	case isAction(last) && !slices.ContainsFunc(chain[:len(chain)-1], isAction), branches(last) && !last.Negated:
	case slices.ContainsFunc(chain[:len(chain)-1], mayBeTest), isAssignment(last):
		p.warnf(l.items[l.itemAt(stmt.Pos().Offset())], codeUncheckedChain, "write a condition with if, and other commands as items of their own",
			"this item looks like a condition, so a failure before its last && does not stop the step")
	default:
		l.checks = append(l.checks, int(next.Offset()))
	}
}

// endsNegated reports whether ! applies to a statement, or to the last operand of its && and || operators.
func endsNegated(stmt *syntax.Stmt) bool {
	cmd, ok := stmt.Cmd.(*syntax.BinaryCmd)
	return stmt.Negated || (ok && cmd.Y.Negated)
}

// readsStatus reports whether the first command of a script uses the status of the one before.
func readsStatus(script string) bool {
	if end := strings.IndexAny(script, "\n;|&'"); end >= 0 {
		script = script[:end]
	}
	return strings.Contains(script, "$?") || strings.Contains(script, "PIPESTATUS")
}

func isAction(stmt *syntax.Stmt) bool { return !isTest(stmt) }

// andChain returns the operands of the && operators at the end of a statement.
func andChain(stmt *syntax.Stmt) []*syntax.Stmt {
	if b, ok := stmt.Cmd.(*syntax.BinaryCmd); ok && b.Op == syntax.AndStmt {
		return append(andChain(b.X), b.Y)
	}
	return []*syntax.Stmt{stmt}
}

// lastCommand returns the part of a statement that runs last, and whether a ! applies to it.
func lastCommand(stmt *syntax.Stmt) (last *syntax.Stmt, negated bool) {
	for {
		negated = negated || stmt.Negated
		var body []*syntax.Stmt
		switch cmd := stmt.Cmd.(type) {
		case *syntax.BinaryCmd:
			body = []*syntax.Stmt{cmd.Y}
		case *syntax.Block:
			body = cmd.Stmts
		case *syntax.Subshell:
			body = cmd.Stmts
		}
		if len(body) == 0 {
			return stmt, negated
		}
		stmt = body[len(body)-1]
	}
}

// arguments returns the words of a simple command. One with quotes or expansions is empty.
func arguments(stmt *syntax.Stmt) (args []string) {
	if call, ok := stmt.Cmd.(*syntax.CallExpr); ok {
		for _, word := range call.Args {
			args = append(args, word.Lit())
		}
	}
	return args
}

// isTest reports whether a statement asks a question, so that its failure is an answer.
func isTest(stmt *syntax.Stmt) bool {
	stmt, negated := lastCommand(stmt)
	switch stmt.Cmd.(type) {
	case *syntax.TestClause, *syntax.ArithmCmd:
		return true
	}
	args := arguments(stmt)
	if negated || len(args) == 0 {
		return negated
	}
	has := func(flags ...string) bool {
		return slices.ContainsFunc(args[1:], func(arg string) bool { return slices.Contains(flags, arg) })
	}
	switch name := path.Base(args[0]); name {
	case "command":
		return has("-v", "-V")
	case "kill":
		return has("-0")
	case "diff":
		return has("-q", "--brief")
	case "git":
		return has("--is-ancestor") || has("diff", "diff-index", "grep", "show-ref", "rev-parse") && has("-q", "--quiet")
	default:
		return slices.Contains(testCommands, name)
	}
}

// mayBeTest also accepts a lone variable, and a command whose errors are discarded.
func mayBeTest(stmt *syntax.Stmt) bool {
	last, _ := lastCommand(stmt)
	if isTest(stmt) || slices.Equal(arguments(last), []string{""}) {
		return true
	}
	var discarded bool // standard output
	for _, r := range last.Redirs {
		null, stderr := r.Word.Lit() == "/dev/null", r.N != nil && r.N.Value == "2"
		if null && (stderr || r.Op == syntax.RdrAll) || discarded && stderr && r.Op == syntax.DplOut {
			return true
		}
		discarded = discarded || null && r.Op == syntax.RdrOut
	}
	return false
}

// branches reports whether a statement is there to change the flow of the script. In "a && { b || exit; }"
// and "a && { b || true; }" it is there to run b, and the rest only handles a failure of b.
func branches(stmt *syntax.Stmt) bool {
	last, _ := lastCommand(stmt)
	args := arguments(last)
	if len(args) == 0 || !slices.Contains(branchCommands, args[0]) {
		return false
	}
	doesNothing := args[0] == "true" || args[0] == ":"
	return last == stmt || !doesNothing && !handlesFailure(stmt, last)
}

// handlesFailure reports whether last, the last command of stmt, runs only after a failure before ||.
func handlesFailure(stmt, last *syntax.Stmt) (found bool) {
	syntax.Walk(stmt, func(n syntax.Node) bool {
		cmd, isBinary := n.(*syntax.BinaryCmd)
		found = found || isBinary && cmd.Op == syntax.OrStmt && cmd.Y.End().After(last.Pos())
		return !found
	})
	return found
}

func isAssignment(stmt *syntax.Stmt) bool {
	call, ok := stmt.Cmd.(*syntax.CallExpr)
	return ok && len(call.Args) == 0
}
