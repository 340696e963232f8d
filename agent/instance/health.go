package instance

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// maxFailures is how many consecutive checks a healthy instance may fail.
	maxFailures = 3
	// A starting instance is checked after firstCheck, then at growing intervals, so
	// that a rollout does not wait a whole interval for a container that starts quickly.
	firstCheck = 20 * time.Millisecond
	// maxCheckOutput bounds what is read from a health command.
	maxCheckOutput = 64 << 10
)

// health derives an instance's state from its check results.
type health struct {
	state        service.State
	interval     time.Duration
	healthyAfter time.Duration

	passingSince time.Time
	failures     int
	pause        time.Duration
}

// observe records a result and returns the time until the next check.
func (h *health) observe(now time.Time, passed bool) time.Duration {
	if !passed {
		h.passingSince = time.Time{}
		h.failures++
		if h.state == service.StateStarting {
			h.pause = min(max(h.pause*3/2, firstCheck), h.interval)
			return h.pause
		}
		if h.failures >= maxFailures {
			h.state = service.StateUnhealthy
		}
		return h.interval
	}
	h.failures = 0
	if h.passingSince.IsZero() {
		h.passingSince = now
	}
	if left := h.healthyAfter - now.Sub(h.passingSince); h.state == service.StateStarting && left > 0 {
		return min(left, h.interval)
	}
	h.state = service.StateHealthy
	return h.interval
}

// restartLimit decides when a container that fails its checks is restarted. The limit doubles
// with each restart that does not help, so that a slow recovery can finish.
type restartLimit struct {
	deadline     time.Duration // 0 never restarts
	doublings    int
	failingSince time.Time
}

// exceeded records a result, and returns the limit if the container has failed for that long.
func (l *restartLimit) exceeded(now time.Time, passed bool) (time.Duration, bool) {
	if passed {
		l.doublings, l.failingSince = 0, time.Time{}
		return 0, false
	}
	if l.failingSince.IsZero() {
		l.failingSince = now
	}
	limit := l.deadline << l.doublings
	if limit <= 0 || now.Sub(l.failingSince) < limit {
		return 0, false
	}
	l.doublings++
	return limit, true
}

// checkHealth updates the state of a running container. It returns nil when ctx ends, or
// the reason why the container must be restarted.
func (w *worker) checkHealth(ctx context.Context, a *service.Assignment, ip netip.Addr, limit *restartLimit) error {
	cfg, rec := a.Config.Health, w.snapshot()
	limit.failingSince = time.Time{}
	h := health{state: rec.Status.State, interval: cmp.Or(cfg.Interval, 2*time.Second), healthyAfter: cfg.HealthyAfter}
	if rec.WasHealthy && (cfg.HTTP != "" || cfg.TCP || len(cfg.Command) > 0) {
		h.healthyAfter = 0 // a restarted instance has proved itself before
	}
	for {
		err := w.check(ctx, a, ip)
		// An instance that was never healthy is left to its rollout, which fails and keeps it for investigation.
		if ctx.Err() == nil && !isTemporary(err) && w.snapshot().WasHealthy {
			if after, over := limit.exceeded(time.Now(), err == nil || h.state == service.StateHealthy); over {
				return fmt.Errorf("restarted after being unhealthy for %s: %w", after, err)
			}
		}
		if err == nil && h.state == service.StateStarting {
			// Old instances are stopped once this one is healthy, so the proxy must know it.
			if err = w.m.router.publish(ctx); err != nil {
				err = fmt.Errorf("waiting for the service proxy: %w", err)
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		next, before := h.interval, h.state
		if !isTemporary(err) {
			next = h.observe(time.Now(), err == nil)
		}
		if err == nil || h.state == service.StateHealthy {
			w.setState(h.state, "")
		} else {
			w.setState(h.state, err.Error())
		}
		if h.state != before {
			signal(w.m.router.dirty)
		}
		if !sleep(ctx, next) {
			return nil
		}
	}
}

// check runs the health check once. A temporary error is no result.
func (w *worker) check(ctx context.Context, a *service.Assignment, ip netip.Addr) (err error) {
	cfg := a.Config.Health
	timeout := cmp.Or(cfg.Timeout, 2*time.Second)
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	address := netip.AddrPortFrom(ip, uint16(a.Config.Port)).String()
	var what string
	switch {
	case cfg.HTTP != "":
		what, err = fmt.Sprintf("GET %s on port %d", cfg.HTTP, a.Config.Port), checkHTTP(ctx, "http://"+address+cfg.HTTP, a.Config.Protocol)
	case cfg.TCP:
		what, err = fmt.Sprintf("on port %d", a.Config.Port), checkTCP(ctx, address)
	case len(cfg.Command) > 0:
		what, err = "`"+strings.Join(cfg.Command, " ")+"`", w.m.engine.checkCommand(ctx, a.ID, cfg.Command)
	}
	var failed *net.OpError
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		err = fmt.Errorf("no result within %s", timeout)
	case !isTemporary(err) && errors.As(err, &failed):
		err = failed.Err // without the ephemeral port, which would make each message new
	}
	return fmt.Errorf("health check %s failed: %w", what, err)
}

func checkTCP(ctx context.Context, address string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

func checkHTTP(ctx context.Context, target string, protocol service.Protocol) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, target, nil)
	if err != nil {
		return err
	}
	req.Header.Set("User-Agent", "slipway-health-check")
	// A bare transport neither follows redirects nor uses the host's HTTP proxy.
	t := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}
	if protocol == service.ProtocolHTTP2 {
		t.Protocols = new(http.Protocols)
		t.Protocols.SetUnencryptedHTTP2(true)
	}
	defer t.CloseIdleConnections()
	res, err := t.RoundTrip(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	_, _ = io.CopyN(io.Discard, res.Body, maxCheckOutput) // servers log a reset otherwise
	if res.StatusCode < 200 || res.StatusCode >= 400 {
		return fmt.Errorf("status %d", res.StatusCode)
	}
	return nil
}

func (e *engine) checkCommand(ctx context.Context, id service.InstanceID, command []string) error {
	p, err := e.exec(ctx, id, container.ExecOptions{Cmd: command})
	if err != nil {
		return err
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)()
	var out bytes.Buffer
	_, _ = stdcopy.StdCopy(&out, &out, io.LimitReader(p.Reader, maxCheckOutput)) // the exit code decides
	_, _ = io.Copy(io.Discard, p.Reader)
	code, err := e.exitCode(ctx, p.id)
	if err != nil || code == 0 {
		return err
	}
	return errors.New(strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", code, bytes.TrimSpace(out.Bytes())), ": "))
}
