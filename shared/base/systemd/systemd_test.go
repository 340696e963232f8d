package systemd

import (
	"context"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
)

// manager is a service manager's end of the socket.
func manager(t *testing.T) (hear func() string) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "notify")
	conn, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	t.Setenv("NOTIFY_SOCKET", path)
	return func() string {
		buf := make([]byte, 100)
		if err := conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
			t.Fatal(err)
		}
		n, err := conn.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		return string(buf[:n])
	}
}

// TestService: ready, alive for as long as the pulse comes back, stopping.
func TestService(t *testing.T) {
	hear := manager(t)
	t.Setenv("WATCHDOG_USEC", "3000")
	t.Setenv("WATCHDOG_PID", strconv.Itoa(os.Getpid()))
	pulses := make(chan struct{})
	s := Service{Log: slog.New(slog.DiscardHandler), Pulse: func(ctx context.Context) {
		select {
		case <-pulses:
		case <-ctx.Done():
		}
	}}
	ctx, cancel := context.WithCancel(t.Context())
	tasks := lifecycle.NewTasks(ctx)
	tasks.Go("service", func(ctx context.Context) { _ = s.Run(ctx) })
	if got := hear(); got != "READY=1" {
		t.Fatalf("first %q", got)
	}
	for range 3 {
		pulses <- struct{}{} // nothing is said before it
		if got := hear(); got != "WATCHDOG=1" {
			t.Fatalf("then %q", got)
		}
	}
	cancel()
	if err := tasks.Stop(); err != nil {
		t.Fatal(err)
	}
	for got := hear(); got != "STOPPING=1"; got = hear() {
		if got != "WATCHDOG=1" {
			t.Fatalf("at the end %q", got)
		}
	}
}

// TestServiceStays: one that may go on as another program does not say that it stops.
func TestServiceStays(t *testing.T) {
	hear := manager(t)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := (Service{Stays: true, Log: slog.New(slog.DiscardHandler)}).Run(ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := daemon.SdNotify(false, "over"); err != nil {
		t.Fatal(err)
	}
	if first, second := hear(), hear(); first != "READY=1" || second != "over" {
		t.Errorf("it says %q and %q", first, second)
	}
}
