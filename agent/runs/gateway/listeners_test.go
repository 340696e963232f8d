package gateway

import (
	"bytes"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Container steps that outlive their engine keep their S3 address, even if the gateway restarts while the
// engine is unavailable.
func TestEndpointOfAMissingExecutor(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	both, one := p.setup(), p.setup()
	both.Hosts[ci.ExecutorDocker] = p.loopback
	var addrs []string
	for _, setup := range []Setup{both, one, both} {
		s, err := NewServer(p.Config)
		if err != nil {
			t.Fatal(err)
		}
		found, err := s.Configure(t.Context(), setup)
		if err != nil {
			t.Fatal(err)
		}
		addrs = append(addrs, found[ci.ExecutorDocker])
		mustOpen(t, s, p.attempt(t, "a")) // an open attempt preserves the gateway's home
		if err := s.Shutdown(); err != nil {
			t.Fatal(err)
		}
	}
	if addrs[0] == "" || addrs[0] != addrs[2] {
		t.Errorf("it was at %s, and is at %s", addrs[0], addrs[2])
	}
}

// A rootless engine, or one in a virtual machine, has network addresses that this host cannot bind.
func TestNetworkOfAnotherHost(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	var log bytes.Buffer
	p.Log = slog.New(slog.NewTextHandler(&log, nil))
	p.network = "192.0.2.1" // reserved by RFC 5737
	l, stop := p.startLinks(t, nil)
	process, container := p.attempt(t, "a"), p.attempt(t, "b")
	container.Executor = ci.ExecutorDocker
	if o := mustOpenLink(t, l, process); o.Endpoint == "" || p.put(t, process, o, "x", "1") != nil {
		t.Errorf("a process has %+v", o)
	}
	if o := mustOpenLink(t, l, container); o.Endpoint != "" || callStepAPI(t, o, "token-b") != 200 {
		t.Errorf("a container has %+v", o)
	}
	stop()
	if n := strings.Count(log.String(), p.network); n != 1 {
		t.Errorf("it is said %d times:\n%s", n, &log)
	}
}

func TestEndpointWaitsForItsPort(t *testing.T) {
	t.Parallel()
	p := newFixture(t)
	for busy, returns := range map[time.Duration]bool{rebindWait / 2: true, 2 * rebindWait: false} {
		synctest.Test(t, func(t *testing.T) {
			s := &Server{cfg: p.Config}
			holder, err := s.listenAt(t.Context(), p.loopback, "")
			if err != nil {
				t.Fatal(err)
			}
			defer holder.Close()
			if port := holder.Addr().(*net.TCPAddr).Port; port < firstPort {
				t.Errorf("port %d is in the ephemeral range", port)
			}
			// Shutdown frees the port even while a child process of a parallel test holds a copy of the socket.
			raw, err := holder.(*net.TCPListener).SyscallConn()
			if err != nil {
				t.Fatal(err)
			}
			free := func() { _ = raw.Control(func(fd uintptr) { _ = unix.Shutdown(int(fd), unix.SHUT_RD) }) }
			defer time.AfterFunc(busy, free).Stop()
			before := holder.Addr().String()
			l, err := s.listenAt(t.Context(), p.loopback, before)
			if err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			if now := l.Addr().String(); (now == before) != returns {
				t.Errorf("%s was busy for %s, and the endpoint is at %s", before, busy, now)
			}
		})
	}
}
