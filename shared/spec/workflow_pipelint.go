package spec

import (
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

func isPipe(cmd *syntax.BinaryCmd) bool { return cmd.Op == syntax.Pipe || cmd.Op == syntax.PipeAll }

// hasPipe reports whether a script has a pipeline. In one that cannot be parsed, every single | counts.
func hasPipe(script string) bool {
	if !strings.Contains(strings.ReplaceAll(script, "||", ""), "|") {
		return false
	}
	if len(script) > maxCheckedScript {
		return true
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(script), "")
	if err != nil {
		return true
	}
	found := false
	syntax.Walk(file, func(n syntax.Node) bool {
		cmd, ok := n.(*syntax.BinaryCmd)
		if ok && isPipe(cmd) {
			found = true
		}
		return !found
	})
	return found
}

// pipeMembers returns the commands of a pipeline in order.
func pipeMembers(stmt *syntax.Stmt) []*syntax.Stmt {
	cmd, ok := stmt.Cmd.(*syntax.BinaryCmd)
	if !ok || !isPipe(cmd) {
		return []*syntax.Stmt{stmt}
	}
	return append(pipeMembers(cmd.X), pipeMembers(cmd.Y)...)
}

// pipeline warns of a pipe in a shell that the user has started without pipefail. Its status is then that of its last command.
func (l *failureLint) pipeline(stmt *syntax.Stmt, use statusUse) {
	members := pipeMembers(stmt)
	last := members[len(members)-1]
	asksOutput := isQuietGrep(last) || (isTest(last) && (use == statusTested || l.role.probe))
	feedsSplit := slices.ContainsFunc(members[1:], func(member *syntax.Stmt) bool { return firstCall(member, call.splits) != "" })
	readsAll := use == statusTested && strings.Contains(l.textFrom(stmt.End()), "PIPESTATUS")
	name := l.hiddenByPipe(members)
	if name != "" && !l.options.pipefail && !asksOutput && !feedsSplit && !readsAll { // lintSplits has a better remedy for a split
		l.warn(stmt.Pos(), codeHiddenExit, l.pipeHint(), "without pipefail, a pipe hides the failure of %s", short(name))
	}
	for _, member := range members {
		l.subshell([]*syntax.Stmt{member}, use)
	}
}

// hiddenByPipe names a command before the last whose failure is worth a warning, or returns "".
func (l *failureLint) hiddenByPipe(members []*syntax.Stmt) string {
	kind := func(c call) bool { return c.works() && c.name != "tee" }
	if l.role.data {
		kind = call.canFail
	}
	for _, member := range members[:len(members)-1] {
		name := firstCall(member, kind)
		if name != "" {
			return name
		}
	}
	// In "cat schema.sql | psql", a missing file leaves the work undone.
	if firstCall(members[len(members)-1], call.works) != "" {
		return firstCall(members[0], func(c call) bool { return c.matters() || c.listsNamedFiles() })
	}
	return ""
}

// isQuietGrep reports whether a statement stops reading at its first match. With pipefail, that can fail a command that works.
func isQuietGrep(stmt *syntax.Stmt) bool {
	c := callOf(stmt.Cmd)
	return strings.HasSuffix(c.name, "grep") && slices.ContainsFunc(c.args, func(arg string) bool { return arg == "--quiet" || hasShortFlag(arg, "q") })
}

// pipeHint returns a remedy that the script's shell accepts. The dash of Debian 12 refuses pipefail.
func (l *failureLint) pipeHint() string {
	const orFile = ", or write the output to a file first"
	switch {
	case l.shell != "sh" && l.shell != "dash":
		return "start the script with set -o pipefail" + orFile
	case l.file.list != nil:
		return "remove -e from the shell, which then gets both -e and pipefail" + orFile
	default:
		return "run it with bash -eo pipefail -c" + orFile
	}
}
