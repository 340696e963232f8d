// Package scriptshell decides which command line runs a user's script, so that a failed command fails the script.
//
// Only the container knows whether its image has bash, and whether its sh has pipefail. So the command line starts
// with a launcher: a line of sh that finds out, and replaces itself with the right shell. That costs no request to
// the engine, and works on every executor and with agents of every version.
package scriptshell

import (
	"path"
	"slices"
	"strings"
)

// The parts of a launcher. Its $0 is the sh that runs it, and "$@" names the script.
const (
	marker = `: slipway; `
	// findBash also finds a bash that the step's own PATH leaves out.
	findBash = `for _bash in bash /bin/bash; do command -v $_bash >/dev/null || continue; `
	// inheritErrexit applies -e inside $( ), as sh does. Bash has that option since 4.4.
	inheritErrexit = `BASH_ENV= $_bash -O inherit_errexit -c : 2>/dev/null && set -- -O inherit_errexit "$@"; `
	strictBash     = findBash + inheritErrexit + `exec $_bash -eo pipefail "$@"; done; `
	probeBash      = findBash + `exec $_bash -e "$@"; done; `
	strictSh       = `(set -o pipefail) 2>/dev/null && exec "$0" -eo pipefail "$@"; `
	plainSh        = `exec "$0" -e "$@"`
	refuse         = `echo "slipway: the script has a pipe, but $0 has no pipefail and would hide a failure in it; ` +
		`use bash, write to a file instead, or run the script with sh -e" >&2; exit 2`
)

const systemShell = "/bin/sh"

var (
	// withPipefail are the shells that have pipefail in every version.
	withPipefail = []string{"bash", "ksh", "zsh"}
	// posixShells includes those that may lack it, as the dash of Debian 12 does.
	posixShells = append([]string{"sh", "dash", "ash"}, withPipefail...)
)

// Index returns the index of the word of a command line that names a POSIX shell, or -1.
func Index(line []string) int {
	return slices.IndexFunc(line, func(word string) bool { return slices.Contains(posixShells, path.Base(word)) })
}

// Command returns the command line that runs a script when the path of its file is appended.
// shell is the user's choice, or empty for bash if it exists and else sh.
//
// A POSIX shell gets -e and pipefail, unless its own options set or unset -e.
// If it turns out to lack pipefail, it refuses a script that has a pipe.
func Command(shell []string, hasPipe bool) []string {
	if len(shell) == 0 {
		return []string{systemShell, "-c", marker + strictBash + strictSh + withoutPipefail(hasPipe), systemShell}
	}
	i := Index(shell)
	if i < 0 {
		return shell
	}
	program := shell[:i+1]
	options := withoutCommandFlag(shell[i+1:])
	switch {
	case hasOperand(options), slices.ContainsFunc(options, namesErrexit):
		return slices.Concat(program, options)
	case slices.Contains(options, "pipefail"):
		return slices.Concat(program, options, []string{"-e"})
	case slices.Contains(withPipefail, path.Base(shell[i])), path.Base(shell[0]) == "busybox": // its sh need not be on the PATH
		return slices.Concat(program, options, []string{"-eo", "pipefail"})
	default:
		return slices.Concat(program, []string{"-c", marker + strictSh + withoutPipefail(hasPipe), shell[i]}, options)
	}
}

// Interpreter returns the shell of a script whose step asks for shell. A first line #! replaces that,
// unless it only names the same program, whose options and wrappers then stay.
func Interpreter(shell []string, script string) []string {
	first, _, _ := strings.Cut(script, "\n")
	line, found := strings.CutPrefix(first, "#!")
	words := strings.Fields(line)
	if !found || len(words) == 0 {
		return shell
	}
	named := words
	if path.Base(words[0]) == "env" {
		named = words[1:]
	}
	isNamed := func(word string) bool { return len(named) == 1 && path.Base(word) == path.Base(named[0]) }
	if slices.ContainsFunc(shell, isNamed) {
		return shell
	}
	return words
}

// ForLine returns the command that runs a line of shell code in the default shell.
func ForLine(line string, hasPipe bool) []string { return append(Command(nil, hasPipe), "-c", line) }

// ForProbe is ForLine without pipefail. In a check such as `curl URL | grep -q ok`, the last command has the answer,
// and may exit before the first has finished writing.
func ForProbe(line string) []string {
	return []string{systemShell, "-c", marker + probeBash + plainSh, systemShell, "-c", line}
}

// Line returns the shell code of a command of ForLine or ForProbe.
func Line(command []string) (line string, ok bool) {
	if len(command) != 6 || !strings.HasPrefix(command[2], marker) || command[4] != "-c" {
		return "", false
	}
	return command[5], true
}

// Plain returns a command line with its launcher replaced by the shell that it prefers, for analysis and display.
func Plain(command []string) []string {
	i := slices.IndexFunc(command, func(word string) bool { return strings.HasPrefix(word, marker) })
	if i < 2 || i+1 == len(command) {
		return command
	}
	shell := []string{command[i+1], "-e"}
	if strings.Contains(command[i], findBash) {
		shell[0] = "bash"
	}
	if strings.Contains(command[i], strictSh) {
		shell = append(shell[:1], "-eo", "pipefail")
	}
	if strings.Contains(command[i], inheritErrexit) {
		shell = append(shell, "-O", "inherit_errexit")
	}
	return slices.Concat(command[:i-2], shell, command[i+2:])
}

// ExplainExit returns the cause of an exit code that pipefail brings to light, or "".
func ExplainExit(code int) string {
	const sigpipe = 128 + 13
	if code != sigpipe {
		return ""
	}
	return "a command wrote to a pipe whose reader had exited (SIGPIPE), as in `cmd | head` or `cmd | grep -q`; " +
		"write its output to a file first"
}

// withoutPipefail returns what a launcher does if the shell lacks pipefail.
func withoutPipefail(hasPipe bool) string {
	if hasPipe {
		return refuse
	}
	return plainSh
}
