//go:build e2e

package zones

import (
	"context"
	"errors"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// delayed makes packets between zones take their time, each way, until the returned
// function is called. This kernel lacks netem; so the hub sends such packets to a device
// of ours, which gives them back later.
func (n *network) delayed(t testing.TB, by time.Duration) (undo func()) {
	t.Helper()
	if by == 0 {
		return func() {}
	}
	needs.Device(t, "/dev/net/tun").Close()
	tun := openTun(t, "late")
	run(t, "ip", "link", "set", "late", "up", "txqueuelen", "10000")
	run(t, "ip", "route", "replace", "default", "dev", "late", "table", "100")
	run(t, "ip", "rule", "add", "pref", "10", "iif", "late", "lookup", "main")
	zones := []string{"a", "b", "c"}
	for _, from := range zones {
		for _, to := range zones {
			if from != to {
				run(t, "ip", "rule", "add", "pref", "20", "from", zoneNet(from), "to", zoneNet(to), "lookup", "100")
			}
		}
	}
	tasks := lifecycle.NewTasks(context.Background())
	type packet struct {
		due  time.Time
		data []byte
	}
	late := make(chan packet, 100_000)
	tasks.Go("in", func(context.Context) {
		defer close(late)
		buf := make([]byte, 1<<16)
		for {
			size, err := tun.Read(buf)
			if err != nil {
				return
			}
			late <- packet{time.Now().Add(by), append([]byte(nil), buf[:size]...)}
		}
	})
	tasks.Go("out", func(context.Context) {
		for p := range late {
			<-time.After(time.Until(p.due))
			if _, err := tun.Write(p.data); err != nil && !errors.Is(err, os.ErrClosed) {
				t.Errorf("a packet is lost: %v", err)
			}
		}
	})
	return func() {
		run(t, "ip", "rule", "del", "pref", "10")
		for range len(zones) * (len(zones) - 1) {
			run(t, "ip", "rule", "del", "pref", "20")
		}
		_ = tun.Close()
		_ = tasks.Wait()
	}
}

// openTun makes a device whose packets are read from and written to a file.
func openTun(t testing.TB, name string) *os.File {
	t.Helper()
	fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_NONBLOCK|unix.O_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	req, err := unix.NewIfreq(name)
	if err != nil {
		t.Fatal(err)
	}
	req.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI)
	if err := unix.IoctlIfreq(fd, unix.TUNSETIFF, req); err != nil {
		t.Fatalf("cannot make the device %s: %v", name, err)
	}
	return os.NewFile(uintptr(fd), "/dev/net/tun")
}
