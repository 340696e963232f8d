package engines

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/dirsize"
)

// attached is an attempt that uses the engine.
type attached struct {
	Attempt
	targets []string
	ports   *forwarder

	// These are guarded by keeper.mu.
	disk   diskAccount
	oom    *cgroup.OOMWatch
	shared bool // another attempt has been attached concurrently
	// warnings are about unconfirmed tags.
	warnings []string
}

var errUnknownAttempt = errors.New("the private engine does not know the attempt")

// serve answers the agent and the gateway on the control socket.
func (k *keeper) serve(life context.Context) error {
	listener, err := net.Listen("unix", k.cfg.Paths.control())
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	handle := func(pattern string, f func(r *http.Request, id ci.AttemptID) (any, error)) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			answer, err := f(r, ci.AttemptID(r.PathValue("id")))
			switch {
			case err == nil:
				_ = json.NewEncoder(w).Encode(answer) // the caller may have gone
			case life.Err() != nil:
				http.Error(w, err.Error(), http.StatusServiceUnavailable)
			case errors.Is(err, errUnknownAttempt):
				http.Error(w, err.Error(), http.StatusNotFound)
			default:
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
		})
	}
	handle("GET /status", func(*http.Request, ci.AttemptID) (any, error) { return k.status(), life.Err() })
	handle("POST /stop", func(*http.Request, ci.AttemptID) (any, error) { return nil, k.stopIfIdle() })
	// A change completes even if the agent is killed meanwhile.
	handle("PUT /attempts/{id}", func(r *http.Request, _ ci.AttemptID) (any, error) {
		var a Attempt
		if err := json.NewDecoder(r.Body).Decode(&a); err != nil {
			return nil, err
		}
		return nil, k.attach(life, a)
	})
	handle("DELETE /attempts/{id}", func(_ *http.Request, id ci.AttemptID) (any, error) {
		k.changing.Lock()
		defer k.changing.Unlock()
		k.detach(life, id)
		return nil, life.Err()
	})
	handle("POST /attempts/{id}/ports", func(r *http.Request, id ci.AttemptID) (any, error) {
		a, err := k.find(id)
		if err != nil {
			return nil, err
		}
		return nil, a.ports.sync(r.Context(), true)
	})
	handle("GET /attempts/{id}/written", func(_ *http.Request, id ci.AttemptID) (any, error) { return k.written(id) })
	handle("GET /attempts/{id}/pressure", func(_ *http.Request, id ci.AttemptID) (any, error) { return k.pressure(id) })
	server := &http.Server{Handler: mux}
	k.tasks.Go("control", func(ctx context.Context) {
		defer context.AfterFunc(ctx, func() { _ = server.Close() })()
		k.stop(server.Serve(listener))
	})
	return nil
}

func (k *keeper) status() status {
	k.mu.Lock()
	defer k.mu.Unlock()
	return status{Attempts: slices.Sorted(maps.Keys(k.attempts)), IdleSince: k.idleSince, Network: k.networkPath()}
}

func (k *keeper) all() []*attached {
	k.mu.Lock()
	defer k.mu.Unlock()
	return slices.Collect(maps.Values(k.attempts))
}

func (k *keeper) find(id ci.AttemptID) (*attached, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if a := k.attempts[id]; a != nil {
		return a, nil
	}
	return nil, errUnknownAttempt
}

func (k *keeper) stopIfIdle() error {
	k.changing.Lock()
	defer k.changing.Unlock()
	if n := len(k.all()); n > 0 {
		return fmt.Errorf("%d attempts use the private engine", n)
	}
	k.stop(errors.New("the agent asked for it"))
	return nil
}

// attach gives an attempt its mounts, its limits and its link to the engine's socket.
func (k *keeper) attach(ctx context.Context, attempt Attempt) (err error) {
	k.changing.Lock()
	defer k.changing.Unlock()
	k.detach(ctx, attempt.ID) // an earlier try may have had other directories
	if ctx.Err() != nil {
		return errStopping
	}
	a := &attached{Attempt: attempt, ports: &forwarder{k: k, attempt: attempt, open: map[port][]io.Closer{}, refused: map[port]bool{}}}
	a.disk.others = []int64{0} // none of the existing data is the attempt's
	k.mu.Lock()
	for _, other := range k.attempts {
		a.shared, other.shared = true, true
	}
	k.attempts[a.ID] = a
	k.mu.Unlock()
	k.settleDisk()
	k.registry.Store(&a.Registry)
	a.targets, err = k.mounts.addAll(attempt)
	err = errors.Join(err, k.limit(ctx), k.nest.Share(shareName(a.ID), k.root, a.Resources),
		os.Symlink(filepath.Base(k.cfg.Paths.docker()), k.cfg.Paths.link(a.ID)))
	if err != nil {
		k.detach(ctx, a.ID)
		// A restart repairs an engine in which a step has, for example, replaced a mount point.
		if len(k.all()) == 0 {
			k.stop(err)
		}
		return err
	}
	oom, err := k.nest.WatchOOM(shareName(a.ID), buildGroup)
	if err != nil {
		k.log.Warn("cannot watch all memory limits", "attempt", a.ID, "error", err)
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	a.oom = oom
	return nil
}

// detach removes what an attempt has in the engine. An engine that does not cooperate is
// stopped, which ends all its processes. The caller holds k.changing.
func (k *keeper) detach(ctx context.Context, id ci.AttemptID) {
	a, err := k.find(id)
	if err != nil {
		return
	}
	_ = os.Remove(k.cfg.Paths.link(id)) // a failed attach has none
	a.ports.close()
	label, last := a.Label, len(k.all()) == 1
	if last {
		label = ""
	}
	err = errors.Join(removeObjects(ctx, k.cfg.Paths.docker(), label), k.mounts.removeAll(a.targets))
	if last {
		err = errors.Join(err, k.removeUnconfirmed(ctx))
	}
	k.mu.Lock()
	delete(k.attempts, id)
	a.oom.Close()
	k.idleSince = time.Now()
	k.mu.Unlock()
	k.settleDisk()
	if err == nil {
		err = k.nest.Unshare(ctx, shareName(id))
	}
	if err == nil {
		err = k.limit(ctx)
	}
	if err == nil && last {
		err = k.pristine.verify(k.cfg.Paths.root(), k.mounts.points)
		k.mounts.points = nil
	}
	if err != nil {
		k.stop(fmt.Errorf("cannot clean up after attempt %s: %w", id, err))
	}
}

func (k *keeper) limit(ctx context.Context) error {
	var steps []ci.Resources
	for _, a := range k.all() {
		steps = append(steps, a.Resources)
	}
	if len(steps) > 0 {
		// A build that exceeds the limits then fails by itself, and does not take dockerd with it.
		if err := k.nest.Share(buildGroup, k.root, sumLimits(steps)); err != nil {
			k.log.Warn("cannot limit the builds", "error", err)
		}
	}
	return k.nest.Limit(ctx, sumLimits(append(steps, allowance)))
}

func (k *keeper) dataSize() (total int64) {
	for _, dir := range []string{k.cfg.Paths.data(), k.cfg.Paths.root()} {
		size, err := dirsize.Of(dir)
		if err != nil {
			k.log.Debug("cannot measure all of the engine's data", "error", err)
		}
		total += size
	}
	return total
}

// settleDisk updates the accounts after an attempt has come or gone. Measuring takes time, so it
// does nothing unless an attempt has a disk limit.
func (k *keeper) settleDisk() {
	all := k.all()
	if !slices.ContainsFunc(all, func(a *attached) bool { return a.Resources.Disk > 0 }) {
		return
	}
	size := k.dataSize()
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, a := range all {
		var others []int64
		for _, other := range all {
			if other != a {
				others = append(others, other.Resources.Disk)
			}
		}
		a.disk.settle(size, others)
	}
}

func (k *keeper) written(id ci.AttemptID) (int64, error) {
	a, err := k.find(id)
	if err != nil {
		return 0, err
	}
	size := k.dataSize()
	k.mu.Lock()
	defer k.mu.Unlock()
	return a.disk.written(size), nil
}

func (k *keeper) pressure(id ci.AttemptID) (Pressure, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.attempts[id]
	if a == nil {
		return Pressure{}, errUnknownAttempt
	}
	pids := a.Resources.Pids > 0 && k.nest.PeakPids(shareName(id)) >= a.Resources.Pids
	return Pressure{Memory: a.oom.Happened(), Pids: pids, Shared: a.shared, Warnings: strings.Join(a.warnings, "\n")}, nil
}

func (k *keeper) syncPorts(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, dialWait)
	defer cancel()
	for _, a := range k.all() {
		if !a.ports.active() {
			continue
		}
		if err := a.ports.sync(ctx, false); err != nil {
			k.log.Debug("cannot update published ports", "attempt", a.ID, "error", err)
		}
	}
}
