package spec

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"
)

// This file decides whose hidden failure is worth a warning. That of an unknown command is.

var (
	// printers write what their arguments say.
	printers = words(`: true echo printf yes seq`)
	// incidentals report on the host or prepare it. Their failure is rare, or makes a later command fail.
	incidentals = commandLines(`set, unset, shift, trap, umask, return, break, continue, read, sleep, kill, pwd, date, uname, arch, id, whoami,
		hostname, nproc, getconf, printenv, basename, dirname, realpath, readlink, mktemp, mkdir, which, command, type, ls, du, df, ps, free, tree, tty,
		expr, lsb_release, apt-get update, apt update, apk update, go env, go version, docker images, docker ps, pip list, pip freeze, git rev-parse`)
	// readers select or reformat text.
	readers = commandLines(`cat, grep, egrep, fgrep, sed, awk, cut, tr, sort, uniq, head, tail, wc, rev, paste, column, jq, yq, base64, md5sum, sha1sum,
		sha256sum, shasum, go list, git log, git show, git status, git branch, git tag, git describe, git diff, git rev-list`)
	// checkingReaders give a verdict in their exit code.
	checkingReaders = commandLines(`git --exit-code, git --check, git --quiet, jq -e, jq --exit-status, yq -e, sort -c,
		md5sum -c, sha1sum -c, sha256sum -c, sha256sum --check, shasum -c`)
)

// isIncidental reports whether a call's failure says nothing about the step's work.
func (c call) isIncidental() bool {
	switch {
	case c.name == "exit":
		return len(c.args) == 0 || c.args[0] == "0"
	case c.name == "find":
		return !c.has("-exec", "-execdir")
	case c.name == "git" && c.has("ls-files"), slices.Equal(c.args, []string{"--version"}):
		return true
	case c.splits(): // the agent fails the step of a failed split
		return true
	}
	return !c.canFail() || c.match(incidentals) != ""
}

func (c call) canFail() bool {
	copiesInput := c.name == "cat" && len(c.args) == 0
	return c.name != "" && !copiesInput && !slices.Contains(printers, c.name)
}

func (c call) isReader() bool { return c.match(readers) != "" && c.match(checkingReaders) == "" }

// listsNamedFiles reports whether a call lists paths that can be missing.
func (c call) listsNamedFiles() bool {
	isNamed := func(arg string) bool { return path.Clean(arg) != "." && !strings.HasPrefix(arg, "-") }
	if c.name == "find" {
		return len(c.args) > 0 && isNamed(c.args[0])
	}
	return c.name == "ls" && slices.ContainsFunc(c.args, isNamed)
}

// matters reports whether a call does work or reads its input.
func (c call) matters() bool { return !c.isIncidental() }

// works reports whether a call does more than read or report.
func (c call) works() bool { return c.matters() && !c.isReader() }

// runsProject reports whether a call runs the project's own scripts or tests.
func (c call) runsProject() bool {
	isTestRun := len(c.args) > 0 && c.args[0] == "test"
	return c.works() && (isShellFile(c.name) || c.name == "make" || isTestRun)
}

func isShellFile(name string) bool { return path.Ext(name) == ".sh" || path.Ext(name) == ".bash" }

// maxSearched bounds the nodes that one search visits, because nested statements are searched at each level.
const maxSearched = 200

// firstCall returns the name of the first call in a node that is of a kind, or "". It
// leaves out arguments, definitions, and the commands whose failure is handled.
func firstCall(n syntax.Node, kind func(call) bool) (name string) {
	searched := 0
	var visit func(syntax.Node) bool
	visit = func(n syntax.Node) bool {
		searched++
		if name != "" || searched > maxSearched {
			return false
		}
		switch n := n.(type) {
		case *syntax.FuncDecl, *syntax.DeclClause, *syntax.Redirect:
			return false
		case *syntax.BinaryCmd:
			if n.Op == syntax.OrStmt && !mayExit(n.Y) {
				syntax.Walk(n.Y, visit)
				return false
			}
		case *syntax.CallExpr:
			c := callOf(n)
			if kind(c) {
				name = c.name
			}
			return len(n.Args) == 0
		}
		return true
	}
	syntax.Walk(n, visit)
	return name
}

// mayExit reports whether a statement ends in exit or return.
func mayExit(stmt *syntax.Stmt) bool {
	last, _ := lastCommand(stmt)
	name := callOf(last.Cmd).name
	return name == "exit" || name == "return"
}
