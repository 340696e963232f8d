package engines

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/dirlock"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// record is engine.json. Its modification time is the engine's last use.
type record struct {
	Name    string
	Discard bool // it served one run
	Slot    int
	// ContainerdStore is the kind of store that the host had when the engine was created. It never changes.
	ContainerdStore bool
}

func readRecord(p paths) (r record, err error) {
	text, err := os.ReadFile(p.record())
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

// ensureRecord returns an engine's record, and creates it with a slot that no other engine of the agent has.
func (m *Manager) ensureRecord(key Key, p paths, containerdStore bool) (record, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if r, err := readRecord(p); err == nil {
		return r, nil
	}
	taken := map[int]bool{}
	for _, other := range m.all() {
		if r, err := readRecord(other); err == nil {
			taken[r.Slot] = true
		}
	}
	r := record{Name: key.String(), Discard: key.Run != "", Slot: preferredSlot(p.Dir, taken), ContainerdStore: containerdStore}
	text, err := json.Marshal(r)
	if err != nil {
		return r, err
	}
	return r, atomicfile.WriteUnsynced(p.record(), text, 0o600)
}

func uplinkName(p paths) string { return "slipway-engine-" + p.ID }

// awaitKeeper waits until the engine has no keeper, or one that serves, and reports the latter.
func awaitKeeper(ctx context.Context, p paths) (serves bool, err error) {
	for {
		lock, err := dirlock.Take(p.lock())
		switch {
		case err == nil:
			return false, lock.Release()
		case errors.Is(err, os.ErrNotExist):
			return false, nil
		case !errors.Is(err, dirlock.ErrHeld):
			return false, err
		}
		if _, err := statusOf(ctx, p); err == nil {
			return true, nil
		}
		if !retry.Pause(ctx, 20*time.Millisecond) {
			return false, fmt.Errorf("the engine is still starting or stopping: %w", context.Cause(ctx))
		}
	}
}

// start returns once the engine answers.
func (m *Manager) start(ctx context.Context, key Key, p paths) error {
	ctx, cancel := context.WithTimeout(ctx, 2*startWait)
	defer cancel()
	if serves, err := awaitKeeper(ctx, p); serves || err != nil {
		return err
	}
	if err := errors.Join(os.MkdirAll(p.Dir, 0o700), os.MkdirAll(p.Run, 0o700)); err != nil {
		return err
	}
	inherited, err := m.settingsFor(ctx, key, p)
	if err != nil {
		return err
	}
	m.hostContainerd.Store(new(inherited.ContainerdStore))
	r, err := m.ensureRecord(key, p, inherited.ContainerdStore)
	if err != nil {
		return err
	}
	inherited.ContainerdStore = r.ContainerdStore // the other store would not have the engine's images
	m.limitIdle(ctx)
	cfg := launchConfig{
		Paths: p, Slot: r.Slot, Idle: m.cfg.Idle, Registry: m.cfg.Registry, Lifetime: m.lifetime,
		CgroupDriver: m.cfg.CgroupDriver, CgroupOwner: m.cfg.Dir, HostSocket: m.cfg.HostSocket, Settings: inherited,
	}
	if r.Discard {
		cfg.Idle = min(cfg.Idle, runIdle)
	}
	if cfg.Uplink.ID, cfg.Uplink.PID, cfg.Uplink.Gateway, err = m.cfg.Uplinks.StartUplink(ctx, uplinkName(p)); err != nil {
		return err
	}
	began := time.Now()
	if err := m.launch(ctx, cfg); err != nil {
		return m.discardBroken(ctx, p, err)
	}
	m.cfg.Log.Info("started a private engine", "engine", r.Name, "dir", p.Dir, "took", time.Since(began).Round(time.Millisecond))
	return nil
}

// discardBroken deletes the data of an engine that does not start. A step can corrupt the data,
// and the next start then succeeds with an empty cache.
func (m *Manager) discardBroken(ctx context.Context, p paths, cause error) error {
	if ctx.Err() != nil {
		return cause
	}
	if serves, err := awaitKeeper(ctx, p); serves || err != nil {
		return errors.Join(cause, err)
	}
	return errors.Join(cause, os.RemoveAll(p.data()))
}

// launch starts a keeper in its own session and mount namespace, and waits for its report.
func (m *Manager) launch(ctx context.Context, cfg launchConfig) error {
	text, err := json.Marshal(cfg)
	if err != nil {
		return err
	}
	report, write, err := os.Pipe()
	if err != nil {
		return err
	}
	defer report.Close()
	cmd := exec.Command(m.cfg.Command[0], m.cfg.Command[1:]...)
	cmd.Args[0], cmd.Dir, cmd.Stdout = "slipway", "/", write
	cmd.Env = []string{"PATH=" + searchPath, "GOMEMLIMIT=64MiB"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: unix.CLONE_NEWNS}
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err = errors.Join(err, write.Close()); err != nil {
		return fmt.Errorf("cannot start the engine's keeper: %w", err)
	}
	m.mu.Lock()
	m.keepers = append(m.keepers, cmd.Process)
	m.mu.Unlock()
	_, err = stdin.Write(text)
	if err = errors.Join(err, stdin.Close()); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = report.SetReadDeadline(time.Now()) })()
	answer, err := io.ReadAll(report)
	switch {
	case err != nil:
		return errors.Join(context.Cause(ctx), err)
	case len(answer) == 0:
		return errors.New("the engine's keeper was killed while it started")
	case !bytes.Equal(answer, []byte(readyWord)):
		return errors.New(string(answer))
	}
	return nil
}

// reap collects the keepers that have exited. Nothing waits for them, because they outlive the agent.
func (m *Manager) reap() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.keepers = slices.DeleteFunc(m.keepers, func(p *os.Process) bool {
		if pid, err := unix.Wait4(p.Pid, nil, unix.WNOHANG, nil); pid == 0 && err == nil {
			return false
		}
		_ = p.Release()
		return true
	})
}
