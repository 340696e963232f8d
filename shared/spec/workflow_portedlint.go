package spec

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// This file warns of valid shell constructs that catch a failure only in another CI system.

var (
	successWord = lazyregexp.New(`(?i)\b(ok|built|exists|found|present|passed|success(ful)?|verified)\b`)
	failureWord = lazyregexp.New(`(?i)\b(no|not|warning|skipping)\b`)
	// escapedName matches what follows Buildkite's $$.
	escapedName = lazyregexp.New(`^([A-Za-z?(]|\{\w)`)
)

// assertion warns of "test -f app && echo ok". As a CircleCI step, it fails without the file.
func (l *failureLint) assertion(stmt *syntax.Stmt) {
	chain := andChain(stmt)
	if len(chain) != 2 || !isTest(chain[0]) || len(chain[1].Redirs) > 0 {
		return
	}
	last := callOf(chain[1].Cmd)
	message := strings.Join(last.args, " ")
	if last.name == "echo" && successWord.MatchString(message) && !failureWord.MatchString(message) {
		l.warn(stmt.Pos(), codeUncheckedChain, chainHint, "-e ignores a failed check before &&, so the script continues")
	}
}

// earlyExits warns of a conditional "exit 0" that guards the rest of its item. In CircleCI, the later items would still run.
func (l *failureLint) earlyExits() {
	list := l.file.list
	if list == nil {
		return
	}
	stmts := l.file.Stmts
	for i := 0; i+1 < len(stmts); i++ {
		if list.endsItem(stmts[i], stmts[i+1].Pos()) || !list.endsItem(stmts[i], stmts[len(stmts)-1].Pos()) {
			continue
		}
		syntax.Walk(stmts[i], func(n syntax.Node) bool {
			switch n := n.(type) {
			case *syntax.Subshell, *syntax.CmdSubst, *syntax.FuncDecl:
				return false
			case *syntax.Stmt:
				if n != stmts[i] && slices.Equal(arguments(n), []string{"exit", "0"}) {
					l.warn(n.Pos(), codeHiddenExit, "put the item in ( ); to end the step, make the condition an item of its own",
						"exit 0 also skips the later items")
				}
			}
			return true
		})
	}
}

// escapedDollars warns of $$NAME, which Buildkite turns into $NAME.
func (l *failureLint) escapedDollars() {
	if !strings.Contains(l.file.text, "$$") {
		return
	}
	syntax.Walk(l.file.File, func(n syntax.Node) bool {
		param, ok := n.(*syntax.ParamExp)
		isProcessID := ok && param.Short && param.Param != nil && param.Param.Value == "$"
		if isProcessID && escapedName.MatchString(l.textFrom(param.End())) {
			l.warn(param.Pos(), codeForeign, "write a single $, or ${$} for the process ID", "$$ is an escape in Buildkite, but the shell's process ID here")
		}
		return true
	})
}
