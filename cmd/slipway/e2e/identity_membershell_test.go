//go:build e2e

package e2e

import (
	"cmp"
	"strings"
)

func init() {
	debugBuild := func(step string) func(*model) {
		return func(m *model) {
			m.debug(m.protectedBuild(), step)
			m.check()
			m.protectedBuild() // it would take the mark from a cache
		}
	}
	memberMoves["StepShellService/StartDebugRun of a step with a protected secret"] = debugBuild("sign")
	memberMoves["StepShellService/WriteStepShell in a step with a cache"] = debugBuild("tools")
	memberMoves["StepShellService/ReadStepShell in a verification"] = func(m *model) {
		runs := m.runs("smoke")
		for _, run := range runs[max(0, len(runs)-2):] {
			m.debug(run, "probe")
		}
	}
	memberMoves["StepShellService/OpenStepShell in a protected run"] = func(m *model) {
		run := field(m.call("RepoService/RunRepo", args{"workflow": "build", "environment": ""}), "id")
		if refusal := m.shell(run, "tools"); refusal != "permission_denied" {
			m.t.Errorf("a member's shell in a protected run ends with %q", refusal)
		}
	}
}

func (m *model) debug(run, step string) {
	body := m.call("StepShellService/StartDebugRun", args{"run": run, "step": step, "no_run": true})
	if strings.Contains(body, "never started") {
		return
	}
	if refusal := m.shell(field(body, "id"), step); refusal != "" {
		m.t.Errorf("the member has no shell in a debug run: %s: %s", refusal, body)
	}
}

// shell prints a step's secrets, and leaves marks in its cache and outputs. It returns the code of a refusal, or "".
func (m *model) shell(run, step string) (refusal string) {
	script := printSecrets + "; echo " + m.mark() + " >tools/name; echo name=" + m.mark() + ` >>"$SLIPWAY_REPORT_DIR/outputs"`
	var body string
	m.f.eventually("the shell opens or is refused", func() bool {
		body = m.call("StepShellService/OpenStepShell", args{"run": run, "step": step, "command": []string{"sh", "-c", script}})
		return field(body, "waiting") == ""
	})
	session := field(body, "session")
	if session == "" {
		return field(body, "code")
	}
	m.f.eventually("the shell exits", func() bool {
		body = m.call("StepShellService/ReadStepShell", args{"run": run, "step": step, "session": session, "cursor": cmp.Or(field(body, "cursor"), "0")})
		return strings.Contains(body, `"exit`)
	})
	m.call("StepShellService/WriteStepShell", args{"run": run, "step": step, "session": session, "hang_up": true})
	return ""
}
