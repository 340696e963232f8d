package engines

import (
	"context"
	"fmt"
	"net/http"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Start starts an attempt's reserved engine ahead of Attach, and keeps it running until release.
func (m *Manager) Start(ctx context.Context, key Key, id ci.AttemptID, say func(string)) (release func(), err error) {
	p := m.pathsOf(key, id)
	if p.obsolete() {
		return nil, errObsolete
	}
	err = m.stopOutdated(ctx, key, p)
	if err != nil {
		return nil, fmt.Errorf("cannot restart the private Docker engine with the new network setting: %w", err)
	}
	release, err = m.borrow(ctx, p, func() error {
		say("starting the private Docker engine " + key.String())
		return m.start(ctx, key, p)
	})
	if err != nil {
		return nil, fmt.Errorf("cannot use the private Docker engine: %w", err)
	}
	return release, nil
}

// Borrow is Start for the agent's own use of an engine's images. The error is ci.NotFound if the engine has been deleted.
func (m *Manager) Borrow(ctx context.Context, name string) (socket string, release func(), err error) {
	p := m.paths(filepath.Base(name))
	release, err = m.borrow(ctx, p, func() error {
		_, err := readRecord(p)
		if err != nil {
			return ci.Errorf(ci.NotFound, "the private engine has been deleted")
		}
		return m.start(ctx, Key{}, p)
	})
	return p.docker(), release, err
}

// KeptNames returns the path of a file that is deleted with an engine.
func (m *Manager) KeptNames(name string) string {
	return filepath.Join(m.paths(filepath.Base(name)).Dir, "names.json")
}

// borrow calls start if the engine does not run. The loan lasts as long as a request to the keeper, so it ends with the agent.
func (m *Manager) borrow(ctx context.Context, p paths, start func() error) (release func(), err error) {
	endTurn, err := m.take(ctx, p)
	if err != nil {
		return nil, err
	}
	defer endTurn()
	loan, release := context.WithCancel(context.WithoutCancel(ctx))
	defer context.AfterFunc(ctx, release)()
	ask := func() error {
		body, err := open(loan, p.control(), http.MethodPost, "/loans", nil)
		if err == nil {
			context.AfterFunc(loan, func() { _ = body.Close() })
		}
		return err
	}
	err = ask()
	if ctx.Err() == nil && isStopped(err) {
		err = start()
		if err == nil {
			err = ask()
		}
	}
	if err != nil {
		release()
		return nil, err
	}
	return release, nil
}

func isStopped(err error) bool {
	return isUnreachable(err) || engineapi.HasStatus(err, http.StatusServiceUnavailable)
}

// lend keeps the engine running until the request ends.
func (k *keeper) lend(life context.Context, w http.ResponseWriter, r *http.Request) {
	k.changeLoans(life, 1)
	defer k.changeLoans(life, -1)
	if life.Err() != nil {
		http.Error(w, errStopping.Error(), http.StatusServiceUnavailable)
		return
	}
	_ = http.NewResponseController(w).Flush() // the agent may have gone
	<-r.Context().Done()
}

func (k *keeper) changeLoans(life context.Context, by int) {
	k.changing.Lock()
	defer k.changing.Unlock()
	k.mu.Lock()
	k.loans += by
	k.idleSince = time.Now()
	idle := len(k.attempts) == 0
	k.mu.Unlock()
	if !idle || life.Err() != nil {
		return
	}
	err := k.limit(life)
	if err != nil {
		k.log.Warn("cannot change the engine's limits", "error", err)
	}
}
