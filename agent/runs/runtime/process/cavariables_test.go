package process

import (
	"slices"
	"testing"
)

// CAVariables is for the conformance test, which is outside the package.
var CAVariables = caVariables

func TestInheritsCASettings(t *testing.T) {
	t.Setenv("NODE_EXTRA_CA_CERTS", "/host.pem")
	t.Setenv("SSL_CERT_FILE", "/host.pem")
	env := environment([]string{"SSL_CERT_FILE=/own.pem"}, "/attempt")
	if !slices.Contains(env, "NODE_EXTRA_CA_CERTS=/host.pem") || slices.Contains(env, "SSL_CERT_FILE=/host.pem") {
		t.Errorf("want the agent's settings, unless the step has its own: %v", env)
	}
}
