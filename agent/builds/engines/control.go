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

	"github.com/slipway-ci/slipway/agent/runs/runtime/cgroup"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/ci"
)

// attached is an attempt that uses the engine.
type attached struct {
	Attempt
	targets []string
	ports   *forwarder
	// baseline is the size of the engine's data before the attempt, if that has a disk limit.
	baseline int64

	// These are guarded by keeper.mu.
	oom *cgroup.OOMWatch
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
	mux.HandleFunc("POST /loans", func(w http.ResponseWriter, r *http.Request) { k.lend(life, w, r) })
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
		k.forgetBuildsSoon(life)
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
	return status{Attempts: slices.Sorted(maps.Keys(k.attempts)), Lent: k.loans > 0, IdleSince: k.idleSince, Network: k.networkPath()}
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
	if k.status().Lent {
		return errors.New("the agent is using the private engine's images")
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
	if len(k.all()) > 0 {
		return errors.New("another attempt uses the private engine")
	}
	err = k.forgetBuilds(ctx)
	if err != nil {
		k.stop(err)
		return err
	}
	k.historyEmpty = false
	a := &attached{Attempt: attempt, ports: &forwarder{k: k, attempt: attempt, open: map[port]io.Closer{}, refused: map[port]bool{}}}
	if a.Resources.Disk > 0 { // measuring takes time
		a.baseline = k.dataSize()
	}
	k.mu.Lock()
	k.attempts[a.ID] = a
	k.mu.Unlock()
	k.registry.Store(&a.Registry)
	a.targets, err = k.mounts.addAll(attempt)
	err = errors.Join(err, k.limit(ctx), k.nest.Share(shareName(a.ID), k.root, a.Resources),
		os.Symlink(filepath.Base(k.cfg.Paths.docker()), k.cfg.Paths.link(a.ID)))
	if err != nil {
		k.detach(ctx, a.ID)
		// A restart repairs an engine in which a step has, for example, replaced a mount point.
		k.stop(err)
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
	err = errors.Join(removeObjects(ctx, k.cfg.Paths.docker()), k.mounts.removeAll(a.targets), k.removeUnconfirmed(ctx))
	k.mu.Lock()
	delete(k.attempts, id)
	a.oom.Close()
	k.idleSince = time.Now()
	k.mu.Unlock()
	if err == nil {
		err = k.nest.Unshare(ctx, shareName(id))
	}
	if err == nil {
		err = k.limit(ctx)
	}
	if err == nil {
		err = k.pristine.verify(k.cfg.Paths.root(), k.mounts.points)
		k.mounts.points = nil
	}
	if err != nil {
		k.stop(fmt.Errorf("cannot clean up after attempt %s: %w", id, err))
	}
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

func (k *keeper) written(id ci.AttemptID) (int64, error) {
	a, err := k.find(id)
	if err != nil {
		return 0, err
	}
	return max(k.dataSize()-a.baseline, 0), nil
}

func (k *keeper) pressure(id ci.AttemptID) (Pressure, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	a := k.attempts[id]
	if a == nil {
		return Pressure{}, errUnknownAttempt
	}
	pids := a.Resources.Pids > 0 && k.nest.PeakPids(shareName(id)) >= a.Resources.Pids
	return Pressure{Memory: a.oom.Happened(), Pids: pids, Warnings: strings.Join(a.warnings, "\n")}, nil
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
