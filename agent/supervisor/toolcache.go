package supervisor

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/slipway-ci/slipway/agent/internal/runs/toolclient"
	"github.com/slipway-ci/slipway/agent/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
)

const (
	toolHitsTarget = apiTarget + "/toolcache"
	// toolCacheWait bounds how long dependent steps wait for the entries of this one.
	toolCacheWait = 5 * time.Second
)

// toolCacheEndpoints are Doors that serve tool caches.
type toolCacheEndpoints interface {
	// FinishToolCaches returns once the attempt's entries are in the bucket. It precedes Close.
	FinishToolCaches(ctx context.Context, attempt ci.AttemptID, passed bool) (uses []ci.ToolCacheUse, warnings []string, err error)
}

func (w *worker) toolHitsDir() string { return filepath.Join(w.dir(), "toolcache") }

// toolToken is part of URLs that tools may print, so it differs from the token of the step API.
func toolToken(e *Entry) string { return id.Hash("tool cache " + e.Token)[:24] }

// useToolCaches has the step's init configure the tools.
func (w *worker) useToolCaches(e *Entry, endpoints Opened, spec *runtime.Spec) error {
	if len(e.Assignment.ToolCaches) == 0 {
		return nil
	}
	cfg := toolclient.Config{Sockets: endpoints.Folder, Token: toolToken(e), Hits: w.toolHitsDir(), Scratch: filepath.Join(w.reportDir(), ".toolcache")}
	err := os.MkdirAll(cfg.Hits, 0o755)
	if err != nil {
		return fmt.Errorf("cannot create the directory of the step's tool caches: %w", err)
	}
	if w.executor() == ci.ExecutorDocker {
		// Read-only, because the files are hard links to entries, also of higher trust levels.
		spec.Mounts = append(spec.Mounts, runtime.Mount{Source: cfg.Hits, Target: toolHitsTarget, ReadOnly: true})
		cfg.Sockets = apiTarget
		cfg.Hits = toolHitsTarget
		cfg.OwnHome = true
	}
	for _, grant := range e.Assignment.ToolCaches {
		cfg.Tools = append(cfg.Tools, grant.Tool)
	}
	data, _ := json.Marshal(cfg) // plain data
	spec.Env = append(spec.Env, toolclient.Variable+"="+string(data))
	return nil
}

// savesToolCaches is also true after a failure: a tool stores only the results of work that has succeeded.
func savesToolCaches(e *Entry) bool {
	return len(e.Assignment.ToolCaches) > 0 && !e.StartedAt.IsZero() && e.Stage != StageShipped
}

// saveToolCaches sets w.toolUses, before w.endpointsClosed is closed. It returns false if the agent stops
// meanwhile. The endpoints must then stay open, so that the gateway continues the uploads.
func (w *worker) saveToolCaches(ctx context.Context, e *Entry, o *Outcome) bool {
	endpoints, ok := w.sup.deps.Doors.(toolCacheEndpoints)
	if !ok || !savesToolCaches(e) {
		return true
	}
	uses, warnings, err := endpoints.FinishToolCaches(ctx, w.id, shouldKeepCaches(&e.Assignment.Step, o))
	if ctx.Err() != nil {
		return false
	}
	if err != nil {
		w.log.Say("warning: cannot save the tool caches: %v", err)
	}
	for _, warning := range warnings {
		w.log.Say("warning: %s", warning)
	}
	for _, u := range uses {
		if u.Hits+u.Misses+u.Uploaded == 0 {
			w.log.Say("tool cache %s: not used", u.Tool)
			continue
		}
		w.log.Say("tool cache %s: hits %d (%s), misses %d, downloaded %s, uploaded %s",
			u.Tool, u.Hits, ci.Size(u.HitBytes), u.Misses, ci.Size(u.Downloaded), ci.Size(u.Uploaded))
	}
	w.toolUses = uses
	return true
}

// awaitToolCaches holds back the final report, after which the host may be destroyed.
func (w *worker) awaitToolCaches(ctx context.Context, e *Entry) {
	if !savesToolCaches(e) {
		return
	}
	select {
	case <-w.endpointsClosed:
		e.ToolCaches = w.toolUses
	case <-ctx.Done():
	}
}
