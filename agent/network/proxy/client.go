package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// answerTimeout is how long a proxy may ignore a request before it is killed and restarted.
	answerTimeout = 30 * time.Second
	watchTimeout  = 5 * time.Second
	restartPause  = time.Second
	// replacePause is how long the old proxy keeps serving after its successor failed to start.
	replacePause = time.Minute
	// firewallEvery is how often the rules are installed again. Reloading a firewall deletes them.
	firewallEvery = time.Minute
)

// Config is what a Client needs.
type Config struct {
	// Dir is the agent's directory. The proxy's is "proxy" below it.
	Dir   string
	Agent ci.AgentID
	// Build identifies the binary. A running proxy of another build is replaced.
	Build    string
	Settings Settings
	// Command starts a process that calls Serve with the directory after --dir. If
	// it is nil, the proxy runs inside this process and ends with Run.
	Command []string
	// RunAsRoot runs a shell script as root in the host's network namespace.
	RunAsRoot func(ctx context.Context, script string) error
	// CloudCredentials fetches a service's credentials from a coordinator. Routes with CloudAccess need it.
	CloudCredentials func(ctx context.Context, key service.Key) (*service.CloudCredentials, error)
	Log              *slog.Logger
}

// Client is an agent's handle on its proxy. It is safe for concurrent use.
type Client struct {
	cfg     Config
	dir     string
	setup   setup
	started chan struct{} // wakes Run
	renewer renewer

	mu         sync.Mutex
	launcher   launcher
	closed     bool
	applied    []byte // the table that is known to be in effect
	warnings   []string
	firewallAt time.Time
	replaceAt  time.Time
}

// NewClient returns a client. It starts nothing.
func NewClient(cfg Config) *Client {
	c := &Client{
		cfg: cfg, dir: filepath.Join(cfg.Dir, "proxy"), started: make(chan struct{}, 1),
		setup: setup{Agent: cfg.Agent, Build: cfg.Build, Settings: cfg.Settings},
	}
	c.setup.Settings.Advertise = "" // only the client uses it
	c.launcher = launcher{cfg: &c.cfg, dir: c.dir}
	c.renewer.cfg, c.renewer.dir, c.renewer.changed = &c.cfg, c.dir, make(chan struct{}, 1)
	return c
}

// Run keeps the proxy running from the first Ensure, in this or an earlier agent
// process, until Stop. When ctx ends, a proxy with a process of its own keeps serving.
func (c *Client) Run(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("process", c.supervise)
	g.Add("cloud credentials", c.renewer.run)
	return g.Run(ctx)
}

func (c *Client) supervise(ctx context.Context) error {
	var lastError string
	for ctx.Err() == nil {
		began := time.Now()
		running, err := c.resume(ctx)
		if err == nil {
			lastError = ""
		} else if ctx.Err() == nil && err.Error() != lastError {
			lastError = err.Error()
			c.cfg.Log.Error("the service proxy needs attention", "error", err)
		}
		pause := watchTimeout
		if running {
			watch, cancel := context.WithTimeout(ctx, watchTimeout)
			_, _ = ask(watch, c.dir, request{Op: opWatch}) // returns as soon as the process exits
			cancel()
			pause = restartPause - time.Since(began)
		}
		select {
		case <-time.After(pause):
		case <-c.started:
		case <-ctx.Done():
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return c.launcher.close()
}

func (c *Client) resume(ctx context.Context) (running bool, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.launcher.reap()
	if _, err := os.Stat(filepath.Join(c.dir, setupFile)); errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if _, err := c.ensureProcess(ctx); err != nil {
		return false, err
	}
	if time.Since(c.firewallAt) < firewallEvery {
		return true, nil
	}
	return true, c.installFirewall(ctx)
}

// Ensure starts the proxy unless it runs, installs the firewall rules, and returns how to reach the proxy.
func (c *Client) Ensure(ctx context.Context) (service.Host, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	st, err := c.ensure(ctx)
	if err != nil {
		return service.Host{}, err
	}
	return service.Host{
		Agent: c.cfg.Agent, Address: net.JoinHostPort(c.cfg.Settings.Advertise, strconv.Itoa(st.Ports.Mesh)),
		Fingerprint: st.Fingerprint, HTTPPort: st.Ports.HTTP, HTTPSPort: st.Ports.HTTPS,
	}, nil
}

func (c *Client) ensure(ctx context.Context) (*status, error) {
	if c.firewallAt.IsZero() {
		if err := c.installFirewall(ctx); err != nil {
			return nil, err
		}
	}
	return c.ensureProcess(ctx)
}

func (c *Client) installFirewall(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := c.cfg.RunAsRoot(ctx, firewallScript); err != nil {
		return ci.Errorf(ci.Unavailable, "cannot install the firewall rules for services, which need iptables on this host: %w", err)
	}
	c.firewallAt = time.Now()
	return nil
}

func (c *Client) ensureProcess(ctx context.Context) (*status, error) {
	if c.closed {
		return nil, ci.Errorf(ci.Unavailable, "the agent is shutting down")
	}
	old, err := c.status(ctx)
	if err != nil || old != nil && (c.current(old) || time.Now().Before(c.replaceAt)) {
		return old, err
	}
	if old != nil && old.Setup.Settings.Listen != c.setup.Settings.Listen {
		// The new addresses may overlap the old ones, so the two processes cannot run together.
		if err := c.stopProcess(ctx); err != nil {
			return nil, err
		}
		old = nil
	}
	st, err := c.start(ctx)
	if err != nil && old != nil && ctx.Err() == nil {
		c.cfg.Log.Error("cannot replace the service proxy; the old one keeps serving", "error", err)
		c.replaceAt = time.Now().Add(replacePause)
		return old, nil
	}
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot start the service proxy: %w", err)
	}
	return st, nil
}

// current reports whether a proxy has this client's build and settings.
func (c *Client) current(st *status) bool {
	theirs, _ := json.Marshal(st.Setup) // plain data
	ours, _ := json.Marshal(c.setup)
	return bytes.Equal(theirs, ours)
}

// status returns nil if no proxy runs. It kills one that hangs, which would otherwise keep the ports.
func (c *Client) status(ctx context.Context) (*status, error) {
	limit, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	r, err := ask(limit, c.dir, request{Op: opStatus})
	switch {
	case notRunning(err):
		return nil, nil
	case err != nil && ctx.Err() == nil && limit.Err() != nil:
		return nil, errors.Join(ci.Errorf(ci.Unavailable, "the service proxy did not answer within %s and is restarted", answerTimeout), c.kill(ctx))
	}
	return r.Status, err
}

func (c *Client) kill(ctx context.Context) error {
	conn, err := dialControl(ctx, c.dir)
	if err != nil {
		return err
	}
	defer conn.Close()
	pid, err := conn.pid()
	if err != nil || pid <= 0 || pid == os.Getpid() {
		return err
	}
	return unix.Kill(pid, unix.SIGKILL)
}

func (c *Client) start(ctx context.Context) (st *status, err error) {
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return nil, err
	}
	if err := atomicfile.WriteJSON(filepath.Join(c.dir, setupFile), c.setup, 0o600); err != nil {
		return nil, err
	}
	exited, err := c.launcher.launch(ctx)
	if err != nil {
		return nil, err
	}
	c.applied = nil
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	timeout := poll(ctx, 5*time.Millisecond, func() bool {
		if r, err := ask(ctx, c.dir, request{Op: opStatus}); err == nil && c.current(r.Status) {
			st = r.Status
			return true
		}
		err = exited()
		return err != nil
	})
	if st == nil {
		return nil, errors.Join(err, timeout)
	}
	select {
	case c.started <- struct{}{}:
	default:
	}
	return st, nil
}

// Apply stores a table and returns once the proxy uses it. It starts the proxy if
// necessary. Parts that cannot take effect, such as a public port that another
// program holds, are logged and do not fail the rest.
func (c *Client) Apply(ctx context.Context, t table.Table) error {
	data, err := json.Marshal(t)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if bytes.Equal(data, c.applied) {
		return nil
	}
	// The table is stored first, so that a proxy that starts now does not serve an older one.
	c.applied = nil
	if err := os.MkdirAll(c.dir, 0o700); err != nil {
		return err
	}
	if err := atomicfile.Write(filepath.Join(c.dir, tableFile), data, 0o600); err != nil {
		return fmt.Errorf("cannot store the service proxy's table: %w", err)
	}
	if _, err := c.ensure(ctx); err != nil {
		return err
	}
	if err := c.reload(ctx); err != nil {
		return err
	}
	c.applied = data
	c.renewer.want(&t)
	return nil
}

func (c *Client) reload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	r, err := ask(ctx, c.dir, request{Op: opReload})
	if err != nil {
		return ci.Errorf(ci.Unavailable, "the service proxy did not load its table: %w", err)
	}
	for _, w := range r.Warnings {
		if !slices.Contains(c.warnings, w) {
			c.cfg.Log.Warn("a part of the service proxy's table is not in effect", "reason", w)
		}
	}
	c.warnings = r.Warnings
	return nil
}

// Drain returns once no request or connection to an instance is open. The proxy sends
// it nothing afterwards. The applied table must mark the instance as draining.
func (c *Client) Drain(ctx context.Context, id service.InstanceID) error {
	_, err := ask(ctx, c.dir, request{Op: opDrain, Instance: id})
	if notRunning(err) {
		return nil // its connections have ended with it
	}
	return err
}

// Stop ends the proxy and deletes its table and cloud credentials. Its key and ports are kept for the next Ensure.
func (c *Client) Stop(ctx context.Context) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.applied = nil
	c.renewer.want(&table.Table{})
	for _, name := range []string{setupFile, tableFile, cloudFile} {
		if err := os.Remove(filepath.Join(c.dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return c.stopProcess(ctx)
}

func (c *Client) stopProcess(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, answerTimeout)
	defer cancel()
	// The connection ends after the proxy has closed its ports.
	if _, err := ask(ctx, c.dir, request{Op: opStop}); err != nil && !notRunning(err) {
		return ci.Errorf(ci.Unavailable, "cannot stop the service proxy: %w", err)
	}
	return nil
}
