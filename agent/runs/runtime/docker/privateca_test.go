package docker_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/runtime/runtimetest"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// usePrivateCA gives the process a CA until the test ends, and returns a line of its certificate.
func usePrivateCA(t *testing.T) string {
	t.Helper()
	const line = "cHJpdmF0ZSBDQSBvZiBhIHRlc3Qu"
	file := filepath.Join(t.TempDir(), "ca.pem")
	err := os.WriteFile(file, []byte("-----BEGIN CERTIFICATE-----\n"+line+"\n-----END CERTIFICATE-----\n"), 0o644)
	if err != nil {
		t.Fatal(err)
	}
	setting, err := json.Marshal(hostnet.Network{CAFile: file, BundleFile: file})
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("SLIPWAY_HOST_NETWORK", string(setting))
	return line
}

// Start replaces a container whose sandbox is gone. The copy inherits the CA's variables, but not its files.
func TestReplacedContainerHasTheCA(t *testing.T) {
	testkit.Integration(t)
	line := usePrivateCA(t)
	for name, restarted := range map[string]bool{"the same agent": false, "a restarted agent": true} {
		t.Run(name, func(t *testing.T) {
			cfg := pooled(1)
			r := open(t, cfg)
			warm(t, r, 1)
			script := "grep -q " + line + ` "$SSL_CERT_FILE" && grep -q ` + line + ` "$NODE_EXTRA_CA_CERTS"`
			h := prepare(t, r, runtime.Spec{Image: runtimetest.Image, Script: script})
			cli(t, "rm", "-f", h.Sandbox)
			if restarted {
				cfg.Sandboxes = 0
				r = open(t, cfg)
			}
			err := r.Start(t.Context(), h)
			if err != nil {
				t.Fatal(err)
			}
			exit, err := r.Wait(t.Context(), h)
			if err != nil || exit.Code != 0 {
				t.Errorf("the step does not find the CA: %+v, %v", exit, err)
			}
		})
	}
}
