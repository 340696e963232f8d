package spec

import (
	"path"
	"regexp"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
)

const codeCommandList = "command_list"

var (
	// buildTools start a typical command line of a build.
	buildTools = words(`sh bash cd echo export git docker make just go cargo npm npx pnpm yarn bun node python python3 pip uv poetry
		bundle rake mvn mvnw gradle gradlew dotnet composer mix cmake bazel terraform`)
	// standaloneTools do their work without arguments, and run no command in them.
	standaloneTools = words(`make pytest tox nox flake8 mypy pylint rspec rubocop jest vitest mocha eslint tsc phpunit ctest ls pwd true false`)
	// wrapperName matches the usual names of scripts that run the command in their arguments.
	wrapperName = regexp.MustCompile(`entrypoint|wait|retry|wrap|^with|exec|^(tini|dumb-init|init|env|sudo|time|nice|nohup)$`)
	// scriptPath matches a file that its directory or name marks as a script.
	scriptPath = regexp.MustCompile(`(^|/)(bin|scripts?|ci|hack|\.buildkite)/[\w/-]*\w(\.(py|rb|js|pl))?$|^\./[\w-]*(test|lint|check|build|deploy)[\w-]*(\.(py|rb|js|pl))?$`)
)

// lintArguments warns of a list of arguments that looks like a list of commands, which it is in Buildkite.
func (p *parser) lintArguments(list *yaml.Node, what string, args []string, hint string) {
	if list == nil || list.Kind != yaml.SequenceNode || len(args) < 2 {
		return
	}
	operator := slices.IndexFunc(args, func(arg string) bool { return arg == "&&" || arg == "||" || arg == "|" })
	extra := extraCommand(args)
	switch {
	case operator > 0 && operator < len(args)-1:
		p.warnf(list, codeCommandList, hint, "no shell reads %s, so %s is an argument and %s does not run", what, args[operator], short(args[operator+1]))
	case extra != "":
		p.warnf(list, codeCommandList, hint, "%s is one program and its arguments, so %s is passed to %s and does not run", what, short(extra), short(args[0]))
	}
}

// extraCommand returns an argument that was probably meant as a second command, or "".
func extraCommand(args []string) string {
	if isShellName(args[0]) {
		return extraShellCommand(args[1:])
	}
	first := args[0]
	second := args[1]
	standalone := slices.Contains(standaloneTools, first)
	ownScript := isShellFile(first) || (strings.Contains(first, "/") && !path.IsAbs(first) && !strings.Contains(first, "node_modules"))
	var isCommand bool
	switch {
	case strings.Contains(first, " "):
		isCommand = true
	case wrapperName.MatchString(path.Base(first)), first == "echo", strings.HasPrefix(second, "-"):
	case strings.Contains(second, " "):
		isCommand = isCommandLine(second) && (ownScript || standalone || slices.Contains(buildTools, first))
	case isShellFile(second):
		isCommand = ownScript || standalone
	case slices.Contains(standaloneTools, second):
		isValue := second == "true" || second == "false" || second == "ls"
		isCommand = (ownScript && !isValue) || (standalone && first != "make")
	default:
		sameKind := path.Ext(second) != "" || path.Ext(first) == "" || !strings.HasPrefix(second, "./test")
		isCommand = ownScript && sameKind && scriptPath.MatchString(second) && (isShellFile(first) || scriptPath.MatchString(first))
	}
	if !isCommand {
		return ""
	}
	return second
}

// extraShellCommand is extraCommand for the arguments of a shell, which runs only its first script.
func extraShellCommand(args []string) string {
	at := slices.IndexFunc(args, func(arg string) bool { return !strings.HasPrefix(arg, "-") && arg != "pipefail" })
	if at < 0 || at == len(args)-1 || strings.Contains(args[at], "$") || wrapperName.MatchString(path.Base(args[at])) {
		return ""
	}
	next := args[at+1]
	if isShellFile(next) || isCommandLine(next) {
		return next
	}
	return ""
}

// isCommandLine reports whether a text is a known kind of program with arguments.
func isCommandLine(text string) bool {
	program, _, hasArguments := strings.Cut(text, " ")
	known := slices.Contains(buildTools, program) || slices.Contains(standaloneTools, program)
	return hasArguments && (known || isShellFile(program) || strings.HasPrefix(program, "./") || scriptPath.MatchString(program))
}

// lintCommand warns of hidden failures in a command of a service file or a service container.
func (p *parser) lintCommand(n *yaml.Node, what string, args []string, role scriptRole) {
	args = scriptshell.Plain(args)
	text := strings.Join(args, " ")
	if !p.firstSight(n, what) || !p.affordScript(text) {
		return
	}
	p.lintArguments(n, what, args, "write one string, and join the commands with &&")
	sc := &script{}
	sc.addCall(args, position{node: n, offset: -1}, 0)
	p.lintFailures(sc, role)
}
