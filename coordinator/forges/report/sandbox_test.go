package report

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestSandboxReport(t *testing.T) {
	t.Parallel()
	const output = "exited @owner <b>\n```\n/cancel @owner"
	row := &state.Sandbox{
		Key: service.Key{Environment: "preview", Service: "api", Sandbox: "pr-1"}, Build: state.SandboxBuild{Commit: "c1"},
		State: state.SandboxFailed, Message: output, Deployment: 1,
	}
	s := sandboxResult{Sandbox: row, URL: "http://api--pr-1.preview.localhost", Web: "https://ci.test"}
	text := s.section("c2")
	if shown := prose(text); strings.Contains(shown, "@owner") || !strings.Contains(shown, s.URL) || !strings.Contains(shown, "earlier commit c1") {
		t.Errorf("the section shows %q:\n%s", shown, text)
	}
	for _, c := range []struct {
		state           state.SandboxState
		removed, commit string
		want            forge.State
	}{
		{state.SandboxFailed, "", "c1", forge.StateFailure},
		{state.SandboxVerifying, "", "c1", forge.StateRunning},
		{state.SandboxVerifying, "closed", "c1", forge.StateCanceled},
		{state.SandboxReady, "expired", "c1", forge.StateSuccess},
		{state.SandboxReady, "", "c0", forge.StateCanceled},
	} {
		row.State, row.Removed = c.state, c.removed
		if got := s.status("name", c.commit); got.State != c.want {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
