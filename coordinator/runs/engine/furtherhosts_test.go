package engine

import (
	"fmt"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFurtherHostsUseNoRetries(t *testing.T) {
	t.Parallel()
	rules := []ci.RetryRule{{On: []ci.Reason{ci.ReasonAgentLost}, Limit: 2}}
	for name, c := range map[string]struct {
		hosts    int
		message  string
		rules    []ci.RetryRule
		attempts int
	}{
		"one host":              {1, "connection refused", rules, 4},
		"three hosts":           {3, "connection refused", rules, 6},
		"a large fleet":         {100, "connection refused", rules, 4 + maxFurtherHosts},
		"a missing image":       {100, "manifest unknown", rules, 4},
		"retries are forbidden": {100, "connection refused", nil, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &ci.StepRun{}
			for len(s.Attempts) == 0 || planRetry(&ci.Step{Retry: c.rules}, s).again {
				host := ci.AgentID(fmt.Sprint("a", len(s.Attempts)%c.hosts))
				s.Attempts = append(s.Attempts, &ci.Attempt{Agent: host, State: ci.AttemptRejected, Reason: ci.ReasonImagePull, Message: c.message})
			}
			if len(s.Attempts) != c.attempts {
				t.Errorf("the step got %d attempts, want %d", len(s.Attempts), c.attempts)
			}
		})
	}
}
