package engines

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

func anchorName(p paths) string { return uplinkName(p) + "-job" }

// networkPath returns where the host finds the engine's network namespace. The engine's own pid 1 could have left it.
func (k *keeper) networkPath() string {
	return fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), k.net.file.Fd())
}

// disableTimeWait makes the calling thread's network free a port when its connections close. The network outlives a job, so
// for a minute, the next job's server could not otherwise listen on the same port without SO_REUSEADDR.
func disableTimeWait() error {
	return os.WriteFile("/proc/sys/net/ipv4/tcp_max_tw_buckets", []byte("0"), 0o600)
}

// Anchor returns the ID of a container of the host's engine in the network of an exclusive attempt's engine.
// It lasts as long as that engine. The ID is empty if the host's engine cannot do that.
// The keeper then forwards the attempt's published ports.
func (m *Manager) Anchor(ctx context.Context, key Key, id ci.AttemptID) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, startWait)
	defer cancel()
	p := m.pathsOf(key, id)
	var s status
	err := call(ctx, p.control(), http.MethodGet, "/status", nil, &s)
	if err != nil {
		return "", err
	}
	namespace, err := os.Open(s.Network)
	if err != nil {
		return "", fmt.Errorf("cannot open the network of the private Docker engine: %w", err)
	}
	defer namespace.Close()
	err = netns{file: namespace}.do(disableTimeWait)
	if err != nil {
		return "", fmt.Errorf("cannot configure the network of the private Docker engine: %w", err)
	}
	name := anchorName(p)
	hosts := []string{name + ":" + engineAddr, jobendpoint.Host + ":" + localhost.String()}
	container, pid, err := m.cfg.Uplinks.StartAnchor(ctx, name, s.Network, uplinkAddr, hosts)
	if container == "" {
		return "", err
	}
	for !sameNamespace(namespace, pid) {
		_, err := os.Stat(fmt.Sprintf("/proc/%d", pid))
		if err != nil || !retry.Pause(ctx, 5*time.Millisecond) {
			return "", errors.New("a container cannot enter the network of the private Docker engine; check that the host's seccomp profile allows setns")
		}
	}
	return container, nil
}
