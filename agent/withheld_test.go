package agent

import (
	"errors"
	"strings"
	"testing"
)

func TestLoopbackRemedy(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ failure, remedy string }{
		"a list of insecure registries": {"http: server gave HTTP response to HTTPS client", "add 127.0.0.0/8 to insecure-registries"},
		"another network namespace":     {"connect: connection refused", "network namespace"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			got := loopbackProblem(errors.New(`Get "https://127.0.0.1:4000/v2/": ` + c.failure)).Remedy
			if !strings.Contains(got, c.remedy) {
				t.Errorf("the remedy is %q", got)
			}
		})
	}
}
