package spec

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This file follows the exit status of each statement of a script, and warns where a failure is lost.

// statusUse says what becomes of a statement's exit status.
type statusUse int

const (
	statusDropped  statusUse = iota // another statement follows, so only -e sees it
	statusReturned                  // it becomes the status of the script, a subshell, a function or an item of a run list
	statusTested                    // the script branches on it or reads $?
)

// scriptRole says where a script runs and what its result means.
type scriptRole struct {
	// probe is set for a health check, which is a condition as a whole.
	probe bool
	// data is set for a backup or a restore, in which every command of a pipe carries the data.
	data bool
}

// failureLint examines one script. It applies `set` in the order of the text.
type failureLint struct {
	p       *parser
	file    scriptFile
	role    scriptRole
	shell   string
	options shellOptions
	// setPlusE is the statement that has turned -e off, if one has.
	setPlusE *syntax.Stmt
	// inCondition is set where the shell ignores -e, because an enclosing statement is tested.
	inCondition bool
	// inSubstitution is set in a command substitution of bash, which does not inherit -e.
	inSubstitution bool
	// job names the last background command whose result is still to be collected.
	job string
	// reported has the hints that were given. One warning is enough for each, as a run keeps only a few.
	reported map[string]bool
}

// lintFailures warns of the constructs of a script that hide a failure.
func (p *parser) lintFailures(sc *script, role scriptRole) {
	for _, f := range sc.files {
		shell, options := shellOf(f.shell)
		if shell == "" { // `slipway step split --list` checks its own pipes
			continue
		}
		l := &failureLint{p: p, file: f, role: role, shell: shell, options: options, reported: map[string]bool{}}
		l.sequence(f.Stmts, syntax.Pos{}, statusReturned)
		l.ending()
		l.earlyExits()
		l.escapedDollars()
	}
}

func (l *failureLint) warn(at syntax.Pos, code, hint, format string, args ...any) {
	if !l.reported[hint] {
		l.reported[hint] = true
		l.p.warnAt(l.file.at(at), code, hint, format, args...)
	}
}

// sequence examines statements that run in order. closer is as in bodyOf, and last is the use of the last one's status.
func (l *failureLint) sequence(body []*syntax.Stmt, closer syntax.Pos, last statusUse) {
	for i, stmt := range body {
		use := last
		next := closer
		if i+1 < len(body) {
			use = statusDropped
			next = body[i+1].Pos()
			if readsStatus(l.textFrom(next)) || isBareExit(body[i+1]) {
				use = statusTested
			}
		}
		if use == statusDropped && !stmt.Background {
			l.dropped(stmt, next)
		}
		l.statement(stmt, use)
	}
}

// textFrom returns the rest of the script. The parser's offsets can exceed it after escaped backquotes.
func (l *failureLint) textFrom(pos syntax.Pos) string {
	return l.file.text[min(int(pos.Offset()), len(l.file.text)):]
}

// isBareExit reports whether a statement passes on the status of the one before it.
func isBareExit(stmt *syntax.Stmt) bool { return len(arguments(stmt)) == 1 && mayExit(stmt) }

// subshell examines statements whose options do not outlast them.
func (l *failureLint) subshell(body []*syntax.Stmt, use statusUse) {
	inner := *l
	inner.sequence(body, syntax.Pos{}, max(use, statusReturned))
}

func (l *failureLint) condition(body ...*syntax.Stmt) {
	outer := l.inCondition
	l.inCondition = true
	l.sequence(body, syntax.Pos{}, statusTested)
	l.inCondition = outer
}

func (l *failureLint) statement(stmt *syntax.Stmt, use statusUse) {
	if stmt.Background {
		l.job = firstCall(stmt, call.works)
		if !strings.Contains(l.file.text, "wait") { // a server, whose status nothing asks for
			return
		}
	}
	if stmt.Negated {
		use = statusTested
	}
	body, closer := bodyOf(stmt.Cmd)
	switch cmd := stmt.Cmd.(type) {
	case *syntax.BinaryCmd:
		l.binary(stmt, cmd, use)
	case *syntax.Block:
		l.sequence(body, closer, use)
	case *syntax.Subshell:
		l.subshell(body, use)
	case *syntax.FuncDecl:
		l.function(cmd)
	case *syntax.TimeClause:
		if cmd.Stmt != nil {
			l.statement(cmd.Stmt, use)
		}
	case *syntax.IfClause:
		for branch := cmd; branch != nil; branch = branch.Else {
			l.condition(branch.Cond...)
			then, end := bodyOf(branch)
			l.sequence(then, end, use)
		}
	case *syntax.CaseClause:
		for _, item := range cmd.Items {
			l.sequence(item.Stmts, item.OpPos, use)
		}
	case *syntax.WhileClause:
		l.condition(cmd.Cond...)
		l.sequence(body, closer, statusDropped)
	case *syntax.ForClause:
		l.substitutions(cmd.Loop, "for", call.works)
		l.sequence(body, closer, statusDropped)
	case *syntax.DeclClause:
		l.substitutions(cmd, cmd.Variant.Value, call.works)
	case *syntax.CallExpr:
		l.simple(stmt, cmd, use)
	}
}

// function examines a definition. It runs later, so it gets the options that the script may set by then.
func (l *failureLint) function(f *syntax.FuncDecl) {
	inner := *l
	inner.options.errexit = true
	inner.options.pipefail = l.options.pipefail || strings.Contains(l.file.text, "pipefail")
	inner.statement(f.Body, statusReturned)
}

func (l *failureLint) binary(stmt *syntax.Stmt, cmd *syntax.BinaryCmd, use statusUse) {
	if isPipe(cmd) {
		l.pipeline(stmt, use)
		return
	}
	ignored := cmd.Op == syntax.OrStmt && slices.Contains([]string{"true", ":"}, callOf(cmd.Y.Cmd).name)
	if !ignored || callOf(cmd.X.Cmd).name == "set" || callOf(cmd.X.Cmd).name == "kill" {
		l.condition(cmd.X)
	}
	l.statement(cmd.Y, use)
}

// dropped examines a statement whose failure stops the script only through -e.
func (l *failureLint) dropped(stmt *syntax.Stmt, next syntax.Pos) {
	if l.inCondition || !l.options.errexit {
		l.withoutErrexit(stmt)
		return
	}
	l.assertion(stmt)
	if l.file.list != nil && l.file.list.endsItem(stmt, next) { // checkChain has decided
		return
	}
	chain := andChain(stmt)
	last := chain[len(chain)-1]
	switch {
	case endsNegated(stmt):
		l.warn(stmt.Pos(), codeHiddenExit, "write if COMMAND; then exit 1; fi", "-e ignores a command after !, so this check cannot stop the script")
	case len(chain) < 2 || branches(last) || isAssignment(last):
	case !slices.ContainsFunc(chain, isAction):
		l.warn(stmt.Pos(), codeUncheckedChain, chainHint, "-e ignores a failed check before &&, so the script continues")
	default:
		for _, operand := range chain[:len(chain)-1] {
			name := firstCall(operand, call.matters)
			if name != "" && !mayBeTest(operand) {
				l.warn(operand.Pos(), codeUncheckedChain, chainHint, "-e ignores a failure of %s before &&, so the script continues", short(name))
			}
		}
	}
}

const chainHint = "put each command on a line of its own, or append || exit"

// withoutErrexit examines a statement whose status nothing sees.
func (l *failureLint) withoutErrexit(stmt *syntax.Stmt) {
	binary, isBinary := stmt.Cmd.(*syntax.BinaryCmd)
	_, isSimple := stmt.Cmd.(*syntax.CallExpr)
	unhandled := isSimple || (isBinary && binary.Op != syntax.OrStmt && !isTest(binary.X) && !branches(binary.Y))
	name := firstCall(stmt, func(c call) bool { return c.works() && c.name != "cd" && c.name != "exit" })
	switch {
	case name == "" || !unhandled:
	case l.inCondition:
		l.warn(stmt.Pos(), codeHiddenExit, "join the commands with &&, or append || exit",
			"-e does not apply in a condition or before && and ||, so the script continues after %s fails", short(name))
	case l.inSubstitution && l.setPlusE == nil:
		l.warn(stmt.Pos(), codeHiddenExit, "join the commands with &&", "bash has no -e inside $( ), so the script continues after %s fails", short(name))
	case l.setPlusE != nil:
		if l.leaksInto(stmt) {
			l.warn(l.setPlusE.Pos(), codeErrexit, "end the item with set -e",
				"set +e also applies to the later items, so the script continues after %s fails", short(name))
		}
	case l.file.list == nil: // a step's own shell lacks -e only if it asks for +e
		l.warn(stmt.Pos(), codeErrexit, "start the script with set -e", "%s has no -e, so the script continues after %s fails", l.shell, short(name))
	}
}

// leaksInto reports whether set +e is a part of a longer item, which ends before a statement.
func (l *failureLint) leaksInto(stmt *syntax.Stmt) bool {
	list := l.file.list
	if list == nil {
		return false
	}
	item := list.itemAt(l.setPlusE.Pos().Offset())
	return item < list.itemAt(stmt.Pos().Offset()) && strings.ContainsAny(strings.TrimSpace(list.items[item].Value), "\n;")
}

func (l *failureLint) simple(stmt *syntax.Stmt, cmd *syntax.CallExpr, use statusUse) {
	if len(cmd.Args) == 0 { // an assignment has the status of its substitution
		eachSubstitution(cmd, func(body []*syntax.Stmt) { l.assigned(body, use) })
		return
	}
	c := callOf(cmd)
	switch {
	case c.name == "set":
		l.options = l.options.with(c.args)
		if !(shellOptions{errexit: true}).with(c.args).errexit {
			l.setPlusE = stmt
		}
	case c.name == "wait" && len(c.args) == 0 && l.job != "":
		l.warn(stmt.Pos(), codeHiddenExit, waitHint, "wait without an argument succeeds even if %s has failed", short(l.job))
	case c.name == "wait" && len(c.args) > 1 && !strings.HasPrefix(c.args[0], "-"):
		l.warn(stmt.Pos(), codeHiddenExit, waitHint, "wait returns only the status of its last argument")
	case c.name == "wait", c.name == "kill", c.name == "pkill":
		l.job = ""
	case c.name == "trap" && c.has("EXIT", "0", "ERR") && strings.HasSuffix(c.args[0], "exit 0"):
		l.warn(stmt.Pos(), codeHiddenExit, "remove exit 0 from the trap", "the trap replaces the exit code of a failed command with 0")
	case !c.splits():
		l.substitutions(cmd, c.name, call.runsProject)
	}
}

// assigned examines a command substitution whose status an assignment passes on.
func (l *failureLint) assigned(body []*syntax.Stmt, use statusUse) {
	inner := *l
	inherits := slices.Contains(l.file.shell, "inherit_errexit") || strings.Contains(l.file.text, "inherit_errexit")
	if l.shell == "bash" && l.options.errexit && !inherits {
		inner.options.errexit = false
		inner.inSubstitution = true
	}
	inner.subshell(body, use)
}

const waitHint = `save each job's ID with pid=$!, and run wait "$pid" for each`

// substitutions warns of the calls of a kind in the arguments of a command, which discards their status.
func (l *failureLint) substitutions(n syntax.Node, command string, kind func(call) bool) {
	eachSubstitution(n, func(body []*syntax.Stmt) {
		for _, stmt := range body {
			name := firstCall(stmt, kind)
			if name != "" {
				l.warn(stmt.Pos(), codeHiddenExit, "assign it first, on a line of its own: NAME=$(COMMAND)",
					"%s hides the failure of %s in a substitution", short(command), short(name))
			}
		}
	})
}

// eachSubstitution calls fn for each outermost command substitution in a node.
func eachSubstitution(n syntax.Node, fn func([]*syntax.Stmt)) {
	syntax.Walk(n, func(n syntax.Node) bool {
		substitution, found := n.(*syntax.CmdSubst)
		if found {
			fn(substitution.Stmts)
		}
		return !found
	})
}

// ending warns if the script ends before its last commands have run.
func (l *failureLint) ending() {
	for i, stmt := range l.file.Stmts {
		last := i == len(l.file.Stmts)-1
		chain := andChain(stmt)
		args := arguments(chain[len(chain)-1])
		replacesShell := len(args) > 1 && args[0] == "exec" && !slices.ContainsFunc(chain[:len(chain)-1], mayBeTest)
		exits := len(chain) == 1 && len(args) > 0 && args[0] == "exit"
		switch {
		case stmt.Background && last && l.file.list != nil:
			l.warn(stmt.Pos(), codeHiddenExit, "remove the &", "the step passes without waiting for this background command")
		case stmt.Background || last:
		case replacesShell || exits:
			l.warn(stmt.Pos(), codeHiddenExit, "remove "+args[0]+", or put it in a subshell with ( )",
				"%s ends the script, so the commands after it never run", args[0])
		}
	}
}
