// Package systemd tells the service manager how this process does, by the protocol
// of sd_notify: ready, alive, stopping. Where nobody asked for it (NOTIFY_SOCKET is
// not set), nothing is said.
package systemd

import (
	"context"
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// Service is what is told of a running service.
type Service struct {
	// Up returns once the service is ready; nil is at once.
	Up func(ctx context.Context)
	// Pulse returns once the loops have gone round that the service cannot do without.
	// While it hangs nothing is said, and systemd starts the service anew.
	Pulse func(ctx context.Context)
	// Stays is for a service whose process may go on with another program at the end:
	// systemd would kill who has said that it is stopping, and is still there.
	Stays bool
	Log   *slog.Logger
}

// Run says that the service is ready, and until ctx ends that it is alive.
func (s Service) Run(ctx context.Context) error {
	if s.Up != nil {
		s.Up(ctx)
	}
	s.say(daemon.SdNotifyReady)
	every, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		s.Log.Warn("cannot read the settings of systemd's watchdog", "error", err)
	}
	if every > 0 {
		s.live(ctx, every/3) // a round may take long once, and still be in time
	}
	<-ctx.Done()
	if !s.Stays {
		s.say(daemon.SdNotifyStopping)
	}
	return nil
}

func (s Service) live(ctx context.Context, every time.Duration) {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for ctx.Err() == nil {
		s.Pulse(ctx)
		s.say(daemon.SdNotifyWatchdog)
		select {
		case <-ctx.Done():
		case <-tick.C:
		}
	}
}

func (s Service) say(what string) {
	if _, err := daemon.SdNotify(false, what); err != nil {
		s.Log.Warn("cannot notify systemd", "what", what, "error", err)
	}
}
