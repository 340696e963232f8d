package instance

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/pkg/stdcopy"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// maxFailures is how many consecutive checks a healthy instance may fail.
	maxFailures = 3
	// A starting instance is checked after firstCheck, then at growing intervals, so
	// that a rollout does not wait a whole interval for a container that starts quickly.
	firstCheck = 20 * time.Millisecond
	// firstPortCheck takes its place while the port refuses connections. Such a check costs the application nothing.
	firstPortCheck = 5 * time.Millisecond
	// maxCheckOutput bounds what is read from a health command.
	maxCheckOutput = 64 << 10
	// hintInterval is how often the agent looks for the reason why a port refuses connections.
	hintInterval = time.Second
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

// awaitPort records that a starting instance does not listen yet, and returns the time until the next
// check. That is about an eighth of the time that the instance has taken so far.
func (h *health) awaitPort() time.Duration {
	h.passingSince = time.Time{}
	h.pause = min(max(h.pause*9/8, firstPortCheck), h.interval)
	return h.pause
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
func (w *worker) checkHealth(ctx context.Context, a *service.Assignment, c containerState, limit *restartLimit) error {
	cfg, rec := a.Config.Health, w.snapshot()
	limit.failingSince = time.Time{}
	h := health{state: rec.Status.State, interval: cmp.Or(cfg.Interval, 2*time.Second), healthyAfter: cfg.HealthyAfter}
	if rec.WasHealthy && cfg.Checked() {
		h.healthyAfter = 0 // a restarted instance has proved itself before
	}
	for checker := w.newChecker(a, c); ; {
		w.pausing.RLock()
		err := checker.check(ctx)
		w.pausing.RUnlock()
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
		switch {
		case isTemporary(err):
		case h.state == service.StateStarting && errors.Is(err, syscall.ECONNREFUSED):
			next = h.awaitPort()
		default:
			next = h.observe(time.Now(), err == nil)
		}
		// Before the state, so that a rollout does not end without its warnings.
		w.setWarnings(checker.warnings(ctx, h.state == service.StateHealthy))
		if err == nil || h.state == service.StateHealthy {
			w.setState(h.state, "")
		} else {
			w.setState(h.state, err.Error())
		}
		if h.state != before {
			signal(w.m.router.dirty)
		}
		if !retry.Pause(ctx, next) {
			return nil
		}
	}
}

// checker runs the health check of one run of a container.
type checker struct {
	w    *worker
	a    *service.Assignment
	c    containerState
	port int
	http httpCheck

	hint     string // why the port refuses connections
	nextHint time.Time
	// loopback is the warning about a port that the check does not use. It is nil until a check passes.
	loopback *string

	database  []string // the warnings of checkLogin
	nextLogin time.Time
}

func (w *worker) newChecker(a *service.Assignment, c containerState) *checker {
	k := &checker{w: w, a: a, c: c, port: cmp.Or(a.Config.Health.Port, a.Config.Port), nextHint: time.Now().Add(hintInterval)}
	k.http = httpCheck{cfg: &a.Config, address: netip.AddrPortFrom(c.ip, uint16(k.port)).String(), hosts: checkHosts(a, w.m.environments())}
	if c.older {
		k.http.hosts = []string{""} // an upgrade of the agent must not change the health of a running instance
	}
	return k
}

// check runs the health check once. A temporary error is no result.
func (k *checker) check(ctx context.Context) (err error) {
	k.updatePassword(ctx)
	cfg := &k.a.Config.Health
	command := cfg.Command
	if cfg.Image {
		command = k.c.healthcheck
	}
	var what string
	switch {
	case cfg.HTTP != "":
		what, err = fmt.Sprintf("GET %s on port %d", cfg.HTTP, k.port), k.http.run(ctx)
	case cfg.TCP:
		what = fmt.Sprintf("on port %d", k.port)
		err = within(ctx, checkTimeout(cfg), func(ctx context.Context) error { return checkTCP(ctx, k.http.address) })
	case len(command) > 0:
		what = "`" + strings.Join(command, " ") + "`"
		err = k.run(ctx, checkTimeout(cfg), command)
	}
	if err == nil && k.c.countsHealthcheck && len(k.c.healthcheck) > 0 {
		what = "`" + strings.Join(k.c.healthcheck, " ") + "`, the image's HEALTHCHECK,"
		err = k.run(ctx, cfg.ImageTimeout, k.c.healthcheck)
	}
	if err == nil {
		return k.checkLogin(ctx)
	}
	if failed, ok := errors.AsType[*net.OpError](err); ok && !isTemporary(err) {
		err = failed.Err // without the ephemeral port, which would make each message new
		if errors.Is(err, syscall.ECONNREFUSED) && k.explainRefusal(ctx) != "" {
			err = fmt.Errorf("%w: %s", err, k.hint)
		}
	}
	return fmt.Errorf("health check %s failed: %w", what, err)
}

// run runs the command of a check in the container.
func (k *checker) run(ctx context.Context, timeout time.Duration, command []string) error {
	return within(ctx, timeout, func(ctx context.Context) error {
		_, err := k.w.m.engine.output(ctx, k.a.ID, command, k.w.passwordEnv()...)
		return err
	})
}

func (k *checker) explainRefusal(ctx context.Context) string {
	if time.Now().After(k.nextHint) {
		k.hint, k.nextHint = refusalHint(k.w.listeners(ctx, k.c), k.port), time.Now().Add(hintInterval)
	}
	return k.hint
}

// warnings returns the problems of a container that do not fail its check.
func (k *checker) warnings(ctx context.Context, healthy bool) []string {
	cfg := &k.a.Config
	all := slices.Concat(k.database, k.c.warnings(cfg), k.w.snapshot().VolumeWarnings, k.w.m.leftovers.warnings(k.a),
		[]string{k.http.warning()})
	portChecked := (cfg.Health.HTTP != "" || cfg.Health.TCP) && k.port == cfg.Port
	if healthy && k.loopback == nil && cfg.Port != 0 && !portChecked {
		k.loopback = new(loopbackHint(k.w.listeners(ctx, k.c), cfg.Port))
	}
	if k.loopback != nil {
		all = append(all, *k.loopback)
	}
	return slices.DeleteFunc(all, func(text string) bool { return text == "" })
}

func checkTCP(ctx context.Context, address string) error {
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err == nil {
		_ = conn.Close()
	}
	return err
}

// output runs a command in a container and returns what it has printed. It fails unless the command exits with 0.
func (e *engine) output(ctx context.Context, id service.InstanceID, command []string, env ...string) (string, error) {
	p, err := e.exec(ctx, id, container.ExecOptions{Cmd: command, Env: env})
	if err != nil {
		return "", err
	}
	defer p.Close()
	defer context.AfterFunc(ctx, p.Close)()
	var out bytes.Buffer
	_, _ = stdcopy.StdCopy(&out, &out, io.LimitReader(p.Reader, maxCheckOutput)) // the exit code decides
	_, _ = io.Copy(io.Discard, p.Reader)
	code, err := e.exitCode(ctx, p.id)
	if err != nil || code == 0 {
		return out.String(), err
	}
	return out.String(), errors.New(strings.TrimSuffix(fmt.Sprintf("exit code %d: %s", code, bytes.TrimSpace(out.Bytes())), ": "))
}
