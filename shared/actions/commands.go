package actions

import (
	"path"
	"slices"
	"strings"

	"mvdan.cc/sh/v3/syntax"

	"github.com/slipway-ci/slipway/shared/actions/actionsexpr"
)

// maxScript is the size of the largest script that the warnings read.
const maxScript = 64 << 10

// computedText stands for the part of a word that a variable or an expression gives.
const computedText = "$"

// command is a simple command of a script.
type command struct {
	// words starts with the program, without wrappers such as sudo.
	words []string
	// guarded means that the script may not reach the command, or may ignore its failure.
	guarded bool
	// sudo means that sudo looks for the program, on a PATH of its own.
	sudo bool
}

func (c command) String() string { return strings.Join(c.words, " ") }

// commandsOf returns the commands of a script in their order, without calls of its own functions.
// A script that cannot be read is one command with a computed name.
func commandsOf(script, shell string) []command {
	unread := []command{{words: []string{computedText}}}
	if len(script) > maxScript || !slices.Contains([]string{"bash", "sh"}, path.Base(shell)) {
		return unread
	}
	var text strings.Builder
	segments, _ := actionsexpr.Split(script) // the compiler reports the error
	for _, s := range segments {
		if s.IsExpr {
			s.Text = "${expression}"
		}
		text.WriteString(s.Text)
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(text.String()), "")
	if err != nil {
		return unread
	}
	r := commandReader{functions: map[string]bool{}}
	r.read(file, strings.Contains(script, "set +e"))
	return slices.DeleteFunc(r.commands, func(c command) bool { return r.functions[c.words[0]] })
}

type commandReader struct {
	commands  []command
	functions map[string]bool
}

func (r *commandReader) read(root syntax.Node, guarded bool) {
	syntax.Walk(root, func(n syntax.Node) bool {
		function, declares := n.(*syntax.FuncDecl)
		if declares {
			r.functions[function.Name.Value] = true
		}
		if !guarded && (declares || branches(n)) {
			r.read(n, true)
			return false
		}
		written := wordsOf(n)
		words := unwrapped(written)
		if len(words) > 0 {
			sudo := written[0] == "sudo" && !slices.Contains(written, "env")
			r.commands = append(r.commands, command{words: words, guarded: guarded, sudo: sudo})
		}
		return true
	})
}

func branches(n syntax.Node) bool {
	switch n := n.(type) {
	case *syntax.IfClause, *syntax.CaseClause:
		return true
	case *syntax.BinaryCmd:
		_, tests := n.X.Cmd.(*syntax.TestClause)
		tests = tests || calls(n.X, "[", "test")
		ignores := n.Op == syntax.OrStmt && !calls(n.Y, "exit")
		return tests || ignores
	}
	return false
}

func calls(stmt *syntax.Stmt, programs ...string) bool {
	words := wordsOf(stmt.Cmd)
	return len(words) > 0 && slices.Contains(programs, words[0])
}

func wordsOf(n syntax.Node) (words []string) {
	call, ok := n.(*syntax.CallExpr)
	if !ok {
		return nil
	}
	for _, word := range call.Args {
		words = append(words, wordText(word.Parts))
	}
	return words
}

func wordText(parts []syntax.WordPart) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(part.Value)
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(wordText(part.Parts))
		default:
			text.WriteString(computedText)
		}
	}
	return text.String()
}

// wrappers has the programs that run another, with their options that take a value.
var wrappers = map[string][]string{
	"sudo": {"-u", "-g"}, "env": {"-u", "-C"}, "exec": {"-a"}, "nohup": {}, "nice": {"-n"}, "timeout": {"-s", "-k"},
	"xargs": {"-I", "-n", "-P", "-L", "-d", "-a"},
}

func unwrapped(words []string) []string {
	var options []string
	for i := 0; i < len(words); i++ {
		word := words[i]
		setting := strings.IndexAny(word, "-0123456789") == 0 || strings.Contains(word, "=")
		switch {
		case wrappers[word] != nil:
			options = wrappers[word]
		case slices.Contains(options, word):
			i++
		case i == 0 || !setting:
			return words[i:]
		}
	}
	return nil
}
