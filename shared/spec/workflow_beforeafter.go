package spec

import (
	"slices"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/base/scriptshell"
	"github.com/slipway-ci/slipway/shared/ci"
)

// beforeScript puts before in front of a step's script. It does the same in m's run, so that
// the two keys are checked as the one command list that they become.
func (p *parser) beforeScript(m *mapping, s *ci.Step) {
	before := m.at("before")
	if before == nil || hasNoItems(before) {
		return
	}
	text := p.scriptText(before, "before")
	run := m.at("run")
	shell := scriptshell.Interpreter(s.Shell, text)
	if run == nil || !isPOSIX(s.Shell) {
		p.errorf(firstKey(m, "command", "shell"), codeValue, "use run with sh or bash, or give the step before: []",
			"before runs in the POSIX shell of run, which step %s does not have", s.ID)
		return
	}
	if !isPOSIX(shell) || !slices.Equal(scriptshell.Interpreter(shell, s.Run), shell) {
		p.errorf(before, codeValue, "remove its #! line", "before and run are one script, but their shells differ")
		return
	}
	s.Shell = shell
	s.Run = text + "\n" + s.Run
	m.vals["run"] = &yaml.Node{
		Kind: yaml.SequenceNode, Line: run.Line, Column: run.Column, Content: slices.Concat(oneOrMore(before), oneOrMore(run)),
	}
}

// afterScript reads after, which has a shell of its own.
func (p *parser) afterScript(m *mapping, s *ci.Step) {
	after := m.at("after")
	if after == nil || hasNoItems(after) {
		return
	}
	if s.CancelSignal == "SIGKILL" {
		p.errorf(firstKey(m, "cancel", "after"), codeValue, "use another signal with a short grace, or give the step after: []",
			"with the signal SIGKILL, after could not run when step %s is stopped", s.ID)
	}
	own := ci.Step{Run: p.scriptText(after, "after")}
	if isPOSIX(s.Shell) {
		own.Shell = s.Shell
	}
	own.Shell = scriptshell.Command(scriptshell.Interpreter(own.Shell, own.Run), hasPipe(own.Run))
	p.checkChains(after, &own)
	s.After = &ci.AfterScript{Run: own.Run, Shell: own.Shell}
}

// addAfter adds the commands of a step's after to sc, and checks how it ends.
func (p *parser) addAfter(sc *script, m *mapping, s *ci.Step) {
	if s.After == nil {
		return
	}
	after := scriptOf(&mapping{vals: map[string]*yaml.Node{"run": m.at("after")}}, &ci.Step{Shell: s.After.Shell})
	sc.calls = append(sc.calls, after.calls...)
	sc.files = append(sc.files, after.files...)
	if len(after.files) > 0 {
		p.lintFinalCondition(after.files[0])
	}
}

const codeFinalCondition = "final_condition"

// lintFinalCondition warns of "[ -f x ] && cmd" at the end of after, where the test's status becomes the step's.
func (p *parser) lintFinalCondition(f scriptFile) {
	if len(f.Stmts) == 0 {
		return
	}
	last := f.Stmts[len(f.Stmts)-1]
	chain := andChain(last)
	if !last.Background && isTest(chain[0]) && isAction(chain[len(chain)-1]) {
		p.warnAt(f.at(last.Pos()), codeFinalCondition, "write if CONDITION; then COMMAND; fi",
			"after ends with this condition, so the step fails whenever it is false")
	}
}
