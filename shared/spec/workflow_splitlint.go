package spec

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

const (
	codeHiddenExit = "hidden_exit_code"

	listHint = "write slipway step split --list 'COMMAND', which fails with the listing"
)

// splits reports whether the call is `slipway step split`.
func (c call) splits() bool {
	at := slices.Index(c.args, "step")
	return c.name == "slipway" && at >= 0 && at+1 < len(c.args) && c.args[at+1] == "split"
}

// callOf returns the simple command that a node is, or the zero call.
func callOf(n syntax.Node) call {
	command, ok := n.(*syntax.CallExpr)
	if !ok {
		return call{}
	}
	return unwrap(wordsOf(command))
}

// lintSplits warns where the shell hides the exit code of `slipway step split`, or of the command that lists its tests.
func (p *parser) lintSplits(sc *script) {
	if !slices.ContainsFunc(sc.calls, call.splits) {
		return
	}
	for _, f := range sc.files {
		pipefail := slices.Contains(f.shell, "pipefail")
		var open []syntax.Node // the nodes around the current one, outermost first
		syntax.Walk(f.File, func(n syntax.Node) bool {
			if n == nil {
				open = open[:len(open)-1]
				return true
			}
			c := callOf(n)
			option := slices.Index(c.args, "pipefail")
			switch {
			case c.name == "set" && option > 0:
				pipefail = strings.HasPrefix(c.args[option-1], "-")
			case c.splits():
				p.lintListing(f.at(n.Pos()), c, open, pipefail)
				p.lintShare(f.at(n.Pos()), open)
			}
			open = append(open, n)
			return true
		})
	}
}

// lintListing checks where a split gets its list. The last of the open nodes is its statement.
func (p *parser) lintListing(at position, c call, open []syntax.Node, pipefail bool) {
	if c.has("--list") {
		return
	}
	if substitutes(open[len(open)-1]) {
		p.warnAt(at, codeHiddenExit, listHint,
			"a substitution hides the exit code of the command that lists the tests, even with pipefail, so a partial list passes")
		return
	}
	for i := len(open) - 2; i >= 0 && !pipefail; i-- {
		pipe, ok := open[i].(*syntax.BinaryCmd)
		piped := ok && (pipe.Op == syntax.Pipe || pipe.Op == syntax.PipeAll) && open[i+1] == pipe.Y
		if piped && mayFail(pipe.X) {
			p.warnAt(at, codeHiddenExit, listHint,
				"without pipefail, the pipe into `slipway step split` hides the exit code of the command that lists the tests, so a partial list passes")
			return
		}
	}
}

// substitutes reports whether a node has a command or process substitution that may fail.
func substitutes(n syntax.Node) (found bool) {
	syntax.Walk(n, func(n syntax.Node) bool {
		switch n.(type) {
		case *syntax.CmdSubst, *syntax.ProcSubst:
			found = found || mayFail(n)
			return false
		}
		return !found
	})
	return found
}

// mayFail reports whether a node has a command that can fail after printing part of a list.
func mayFail(n syntax.Node) (found bool) {
	syntax.Walk(n, func(n syntax.Node) bool {
		name := callOf(n).name
		found = found || !slices.Contains([]string{"", "echo", "printf", "pwd", "seq", "sort", "uniq", "tr"}, name)
		return !found
	})
	return found
}

// lintShare warns if a split runs in a substitution whose exit code is lost. Only a plain assignment keeps it.
func (p *parser) lintShare(at position, open []syntax.Node) {
	for i, n := range slices.Backward(open) {
		_, command := n.(*syntax.CmdSubst)
		_, process := n.(*syntax.ProcSubst)
		if !command && !process {
			continue
		}
		if process || !assigned(open[:i]) {
			p.warnAt(at, codeHiddenExit, "write the share to a file first, as in slipway step split --list 'COMMAND' > share",
				"a substitution hides the exit code of `slipway step split`, even with pipefail, so after a failure the runner starts without its share")
		}
		return
	}
}

// assigned reports whether the innermost statement among the open nodes only assigns variables.
func assigned(open []syntax.Node) bool {
	for _, n := range slices.Backward(open) {
		stmt, ok := n.(*syntax.Stmt)
		if ok {
			return isAssignment(stmt)
		}
	}
	return false
}
