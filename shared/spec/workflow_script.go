package spec

import (
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
	"mvdan.cc/sh/v3/syntax"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

// This file finds the commands of a step's `run` or `command`, for warnings. It cannot see into the files that they execute.

const (
	// maxScriptWork bounds the bytes of all scripts that are examined for one file.
	maxScriptWork = 2 << 20
	// maxNestedScripts bounds `sh -c` within `sh -c`.
	maxNestedScripts = 3
	// expanded stands for a part of a word that only the shell knows.
	expanded = "$"
)

// script is what a step executes.
type script struct {
	calls []call       // in the order of the text
	files []scriptFile // the script itself, and those in the arguments of `sh -c`
}

// scriptFile is a parsed shell script.
type scriptFile struct {
	*syntax.File
	text  string
	list  *runList // set for the key run
	shell []string // the command line that executes it
	at    func(syntax.Pos) position
}

// position is an offset in a scalar.
type position struct {
	node   *yaml.Node
	offset int
}

// call is a simple command, without wrappers such as sudo or npx.
type call struct {
	name string // without its directory
	args []string
	at   position
}

// has reports whether the call has one of the arguments, also with =VALUE.
func (c call) has(args ...string) bool {
	return slices.ContainsFunc(c.args, func(arg string) bool {
		name, _, _ := strings.Cut(arg, "=")
		return slices.Contains(args, arg) || slices.Contains(args, name)
	})
}

// match returns the first of some command lines, such as "helm upgrade", of which the call has the name and all arguments.
func (c call) match(lines []string) string {
	for _, line := range lines {
		name, args, _ := strings.Cut(line, " ")
		lacks := func(arg string) bool { return !c.has(arg) }
		if name == c.name && !slices.ContainsFunc(strings.Fields(args), lacks) {
			return line
		}
	}
	return ""
}

// commandLines splits a list at commas.
func commandLines(list string) (lines []string) {
	for line := range strings.SplitSeq(list, ",") {
		lines = append(lines, strings.TrimSpace(line))
	}
	return lines
}

// scriptWarnings warns of hidden failures, and of commands whose meaning a key for speed changes.
func (p *parser) scriptWarnings() {
	if p.errors > 0 {
		return
	}
	var current *script
	var configs *configIndex
	for i := range p.w.Steps {
		s := &p.w.Steps[i]
		if p.steps[i].siblings == 0 { // the copies of a matrix share their script
			current = nil
		}
		text := s.Commands()
		changed := s.SkipIfPassed || len(s.Sources) > 0 || s.Checkout.Disabled || s.Checkout.Depth > 0
		laterShard := s.Variant != nil && s.Variant.Shard > 0
		// The shell of a copy can differ, and decides what hides a failure.
		repeated := current != nil && slices.Equal(s.Shell, p.w.Steps[i-1].Shell)
		if text == "" || laterShard || (repeated && !changed) {
			continue
		}
		if !p.affordScript(text) {
			return
		}
		if !repeated {
			current = scriptOf(p.steps[i].m, s)
			p.addAfter(current, p.steps[i].m, s)
			p.lintSplits(current)
			p.lintFailures(current, scriptRole{})
			p.lintForeignCommands(current)
		}
		if !changed {
			continue
		}
		p.lintGit(s, p.steps[i].m, current)
		p.lintReused(i, current)
		if len(s.Sources) > 0 && configs == nil {
			configs = newConfigIndex(p.repositoryFiles())
		}
		p.lintHiddenConfigs(s, current, configs)
	}
}

// affordScript charges a script to maxScriptWork, and reports whether it may be examined.
func (p *parser) affordScript(text string) bool {
	p.scriptWork += len(text)
	return p.scriptWork <= maxScriptWork
}

func (p *parser) warnAt(at position, code, hint, format string, args ...any) {
	line, col := p.source.place(at.node, at.offset)
	p.add(Warning, line, col, code, hint, format, args...)
}

// scriptOf returns no commands for a script of another language, or one that cannot be parsed.
func scriptOf(m *mapping, s *ci.Step) *script {
	sc := &script{}
	switch {
	case m.has("command"):
		sc.addCall(s.Command, position{node: m.keys["command"], offset: -1}, 0)
	case m.has("run") && isPOSIX(s.Shell):
		var l runList
		l.add(m.at("run"))
		texts := make([]string, len(l.items))
		for i, item := range l.items {
			texts[i] = item.Value
		}
		at := func(pos syntax.Pos) position {
			i := l.itemAt(pos.Offset())
			return position{node: l.items[i], offset: int(pos.Offset()) - l.starts[i]}
		}
		l.script = strings.Join(texts, "\n")
		sc.addFile(l.script, scriptshell.Plain(s.Shell), at, 0)
		if len(sc.files) > 0 {
			sc.files[0].list = &l
		}
	}
	return sc
}

func (sc *script) addFile(text string, shell []string, at func(syntax.Pos) position, depth int) {
	if len(text) > maxCheckedScript || depth > maxNestedScripts {
		return
	}
	file, err := syntax.NewParser().Parse(strings.NewReader(text), "")
	if err != nil {
		return
	}
	sc.files = append(sc.files, scriptFile{File: file, text: text, shell: shell, at: at})
	syntax.Walk(file, func(n syntax.Node) bool {
		command, ok := n.(*syntax.CallExpr)
		if ok && len(command.Args) > 0 {
			sc.addCall(wordsOf(command), at(command.Args[0].Pos()), depth)
		}
		return true
	})
}

func (sc *script) addCall(args []string, at position, depth int) {
	c := unwrap(args)
	c.at = at
	sc.calls = append(sc.calls, c)
	same := func(syntax.Pos) position { return at }
	splits := c.splits()
	for i, arg := range c.args {
		last := i+1 == len(c.args)
		switch {
		case !last && isShellName(c.name) && hasShortFlag(arg, "c"):
			sc.addFile(c.args[i+1], append([]string{c.name}, c.args[:i+1]...), same, depth+1)
		case !last && splits && arg == "--list":
			sc.addFile(c.args[i+1], nil, same, depth+1)
		case splits && strings.HasPrefix(arg, "--list="):
			sc.addFile(strings.TrimPrefix(arg, "--list="), nil, same, depth+1)
		}
	}
}

// wordsOf returns the words of a command without their quotes.
func wordsOf(command *syntax.CallExpr) []string {
	all := make([]string, len(command.Args))
	for i, word := range command.Args {
		all[i] = textOf(word.Parts)
	}
	return all
}

func textOf(parts []syntax.WordPart) string {
	var text strings.Builder
	for _, part := range parts {
		switch part := part.(type) {
		case *syntax.Lit:
			text.WriteString(part.Value)
		case *syntax.SglQuoted:
			text.WriteString(part.Value)
		case *syntax.DblQuoted:
			text.WriteString(textOf(part.Parts))
		case *syntax.ParamExp:
			text.WriteString(expanded)
			if part.Param != nil {
				text.WriteString(part.Param.Value)
			}
		default:
			text.WriteString(expanded)
		}
	}
	return text.String()
}

// wrappers run the command in their arguments.
var wrappers = commandLines(`sudo, env, exec, command, time, timeout, nice, nohup, xargs, xvfb-run, npx, bunx, uvx, python -m, python3 -m,
	uv run, poetry run, pipenv run, pipx run, pdm run, coverage run, bundle exec, npm exec, pnpm exec, pnpm dlx, yarn dlx, go tool, go run`)

// unwrap returns the command that a command line finally runs.
func unwrap(args []string) call {
	isOption := func(arg string) bool {
		return arg == "" || strings.ContainsAny(arg[:1], "-0123456789{") || strings.Contains(arg, "=")
	}
	for len(args) > 0 {
		c := call{name: programName(args[0]), args: args[1:]}
		pair := c.name + " " + strings.Join(c.args[:min(1, len(c.args))], "")
		switch {
		case pair == "command -v" || pair == "command -V":
			return c
		case slices.Contains(wrappers, c.name):
			args = args[1:]
		case slices.Contains(wrappers, pair):
			args = args[2:]
		default:
			return c
		}
		for len(args) > 0 && isOption(args[0]) {
			args = args[1:]
		}
	}
	return call{}
}

// programName removes the directory and a version, as in example.com/cmd/tool@v1 or python3.13.
func programName(word string) string {
	name, _, _ := strings.Cut(path.Base(word), "@")
	if strings.HasPrefix(name, "python3.") {
		return "python3"
	}
	return name
}
