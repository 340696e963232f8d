package agent

import (
	"context"
	"log/slog"
	"os"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
)

const (
	// wallFirst is when an agent looks for a firewall first: its start is for steps.
	wallFirst = 3 * time.Second
	// wallShut and wallOpen are how often it looks again.
	wallShut = time.Minute
	wallOpen = 10 * time.Minute
)

// firewall is one of this host that may keep containers from their S3 endpoint, which
// listens on the host's side of their network. A request would wait there for a minute and
// fail without a reason.
type firewall struct {
	reach    func(ctx context.Context, address string) (bool, error) // from a container
	endpoint func() string
	log      *slog.Logger
	closed   atomic.Bool
	mark     string // a file that is there while it is closed: the next agent knows it from its start
}

func newFirewall(mark string, reach func(context.Context, string) (bool, error), endpoint func() string, log *slog.Logger) *firewall {
	f := &firewall{reach: reach, endpoint: endpoint, log: log, mark: mark}
	_, err := os.Stat(mark)
	f.closed.Store(err == nil)
	return f
}

// shut tells whether steps in containers have to do without the endpoint.
func (f *firewall) shut() bool { return f != nil && f.closed.Load() }

func (f *firewall) run(ctx context.Context) error {
	for wait := wallFirst; ; {
		if !retry.Pause(ctx, wait) {
			return nil
		}
		if wait = wallShut; f.look(ctx) {
			wait = wallOpen
		}
	}
}

// look reports whether containers come through; what is not known is not so.
func (f *firewall) look(ctx context.Context) bool {
	address := f.endpoint()
	if address == "" {
		return false
	}
	reached, err := f.reach(ctx, address)
	if err == nil && !reached { // the gateway may just have begun anew
		reached, err = f.reach(ctx, f.endpoint())
	}
	switch {
	case ctx.Err() != nil:
	case err != nil:
		f.log.Debug("cannot check whether a firewall blocks containers", "error", err)
	case reached && f.closed.Swap(false):
		_ = os.Remove(f.mark)
		f.log.Info("containers reach this host now: their steps get S3 endpoints again")
	case !reached && !f.closed.Swap(true):
		_ = os.WriteFile(f.mark, nil, 0o600) // a file less costs a few steps their endpoint after the next start
		f.log.Warn("a firewall on this host blocks connections from containers: their steps get no S3 endpoint for LOG_PATH until it allows them; see docs/operate/install.md", "endpoint", address)
	}
	return reached && err == nil
}
