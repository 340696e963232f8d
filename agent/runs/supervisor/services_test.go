package supervisor

import (
	"context"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

type inspectedServices struct{ runtime.Containers }

func (inspectedServices) ServiceLacksHealthCheck(_ context.Context, _ ci.AttemptID, id string) bool {
	return id == "plain"
}

func TestUncheckedServices(t *testing.T) {
	for name, c := range map[string]struct {
		id    string
		ready ci.Readiness
		want  bool
	}{
		"no check":    {"plain", ci.Readiness{}, true},
		"port":        {"plain", ci.Readiness{TCP: 5432}, false},
		"command":     {"plain", ci.Readiness{Command: []string{"pg_isready"}}, false},
		"HEALTHCHECK": {"healthy", ci.Readiness{}, false},
	} {
		got := isUnchecked(t.Context(), inspectedServices{}, assignment().Attempt, c.id, c.ready)
		if got != c.want {
			t.Errorf("%s: unchecked is %t", name, got)
		}
	}
}
