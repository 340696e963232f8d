package supervisor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/actions/actionsjob"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/wire"
)

// The runner of a GitHub Actions job on the host's engine creates portsSocket in portsTarget.
const (
	portsTarget = "/.slipway/ports"
	portsSocket = "ports.sock"
)

func (w *worker) portsDir() string { return filepath.Join(string(w.secretsDir()), "ports") }

// jobSocket returns Entrance.Job.
func (w *worker) jobSocket(e *Entry) *JobSocket {
	if e.Assignment.Step.Actions == nil || !UsesHostEngine(&e.Assignment) {
		return nil
	}
	return &JobSocket{PortsSocket: filepath.Join(w.portsDir(), portsSocket)}
}

// prepareHostEngine adds to spec what a job needs on the host's engine, and describes it for the
// runner. It returns nil for a job on a private engine.
func (w *worker) prepareHostEngine(a *wire.Assignment, spec *runtime.Spec) (*actionsjob.HostEngine, error) {
	if !UsesHostEngine(a) {
		return nil, nil
	}
	if spec.Registry == nil {
		return nil, errors.New("the host's Docker engine cannot reach the agent's registry endpoint; the agent's log has the cause")
	}
	err := os.MkdirAll(w.portsDir(), 0o700)
	if err != nil {
		return nil, fmt.Errorf("cannot create the directory for the runner's socket: %w", err)
	}
	spec.OnAttemptNetwork = true
	spec.Mounts = append(spec.Mounts, runtime.Mount{Source: w.portsDir(), Target: portsTarget})
	spec.Writable = append(spec.Writable, w.portsDir())
	return &actionsjob.HostEngine{
		Registry: spec.Registry.Login().Registry, Network: runtime.AttemptNetwork(a.Attempt), PortsSocket: portsTarget + "/" + portsSocket,
	}, nil
}
