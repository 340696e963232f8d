package agent

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
)

const (
	// firewallInitialDelay keeps the first probe from competing with steps at startup.
	firewallInitialDelay = 3 * time.Second
	// Probe intervals after a failed and a successful probe.
	firewallBlockedInterval = time.Minute
	firewallOpenInterval    = 10 * time.Minute
)

// firewall detects whether a host firewall blocks containers from the S3 endpoint, which listens on the host
// side of their network. A blocked request would hang for a minute and fail without explanation.
type firewall struct {
	reach      func(ctx context.Context, address string) (bool, error) // dials from a container
	endpoint   func() string
	log        *slog.Logger
	blocked    atomic.Bool
	markerFile string // file that exists while blocked, so that the state survives a restart
}

func newFirewall(markerFile string, reach func(context.Context, string) (bool, error), endpoint func() string, log *slog.Logger) *firewall {
	f := &firewall{reach: reach, endpoint: endpoint, log: log, markerFile: markerFile}
	_, err := os.Stat(markerFile)
	f.blocked.Store(err == nil)
	return f
}

// isBlocked reports whether container steps cannot use the S3 endpoint.
func (f *firewall) isBlocked() bool { return f != nil && f.blocked.Load() }

func (f *firewall) run(ctx context.Context) error {
	for wait := firewallInitialDelay; ; {
		if !retry.Pause(ctx, wait) {
			return nil
		}
		if wait = firewallBlockedInterval; f.probe(ctx) {
			wait = firewallOpenInterval
		}
	}
}

// probe updates the state and reports whether containers can reach the endpoint. An inconclusive probe
// returns false and leaves the state unchanged.
func (f *firewall) probe(ctx context.Context) bool {
	address := f.endpoint()
	if address == "" {
		return false
	}
	reached, err := f.reach(ctx, address)
	if err == nil && !reached { // the gateway may have just restarted
		reached, err = f.reach(ctx, f.endpoint())
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		f.log.Debug("cannot check whether a firewall blocks containers", "error", err)
	case reached && f.blocked.Swap(false):
		_ = os.Remove(f.markerFile)
		f.log.Info("containers can reach this host again; their steps get S3 endpoints")
	case !reached && !f.blocked.Swap(true):
		_ = os.WriteFile(f.markerFile, nil, 0o600) // a failure affects only the first steps after a restart
		f.log.Warn("a firewall on this host blocks connections from containers: their steps get no S3 endpoint for LOG_PATH until it allows them; see `slipway docs reference/hosts#host-firewalls`", "endpoint", address)
	}
	return reached && err == nil
}
