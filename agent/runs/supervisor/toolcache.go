package supervisor

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/toolclient"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
	"github.com/slipway-ci/slipway/shared/wire"
)

const (
	toolHitsTarget = apiTarget + "/toolcache"
	// toolScratch is toolclient.Config.Scratch in the report directory.
	toolScratch = ".toolcache"
	// toolCacheWait bounds how long dependent steps wait for the entries of this one.
	toolCacheWait = 5 * time.Second
)

// toolContext adds the step's environment to the coordinator's conditions. Until the digests of the images
// are known, the attempt shares no results.
func toolContext(e *Entry, network hostnet.Network) string {
	if len(e.Assignment.ToolCaches) == 0 {
		return ""
	}
	c := caches.DecodeToolContext(e.Assignment.ToolContext)
	images := append([]string{e.Handle.ImageDigest}, strings.Fields(e.Handle.ServiceDigests)...)
	parts, err := stepenv.Of(&e.Assignment.Step, c.Host, images)
	if err != nil {
		c.Unshared = "the digests of the step's images are unknown"
	} else {
		maps.Copy(parts, c.Conditions)
		c.Conditions = parts
		if network.HasLogin() { // a result includes its log, and forks read the results of branches
			parts[stepenv.SecretPrefix+"of the host's proxy"] = "given"
		}
	}
	data, _ := json.Marshal(c) // plain data
	return string(data)
}

// reportImagesToToolCaches repeats the opening of the endpoints, now that e has the digests of the images.
func (w *worker) reportImagesToToolCaches(ctx context.Context, e *Entry) error {
	if len(e.Assignment.ToolCaches) == 0 {
		return nil
	}
	_, err := w.openEndpoints(ctx, e)
	return err
}

// observedFile returns where the runner of a GitHub Actions job adds conditions, or "" without tool caches.
func (w *worker) observedFile(a *wire.Assignment) string {
	if len(a.ToolCaches) == 0 {
		return ""
	}
	return filepath.Join(w.reportDir(), toolScratch, toolclient.ObservedFile)
}

func (w *worker) toolHitsDir() string { return filepath.Join(w.dir(), "toolcache") }

// toolToken is part of URLs that tools may print, so it differs from the token of the step API.
func toolToken(e *Entry) string { return id.Hash("tool cache " + e.Token)[:24] }

// useToolCaches has the step's init configure the tools.
func (w *worker) useToolCaches(e *Entry, endpoints Opened, spec *runtime.Spec) error {
	if len(e.Assignment.ToolCaches) == 0 {
		return nil
	}
	cfg := toolclient.Config{Sockets: endpoints.Folder, Token: toolToken(e), Hits: w.toolHitsDir(), Scratch: filepath.Join(w.reportDir(), toolScratch)}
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
	if slices.Contains(cfg.Tools, "gradle") {
		cfg.GradleScript = toolclient.GradleScript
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
	endpoints := w.sup.deps.Doors
	if endpoints == nil || !savesToolCaches(e) {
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
	var notes []string
	if err == nil {
		notes, _ = endpoints.ToolCacheNotes(ctx, w.id) // the counts are enough
	}
	for _, u := range uses {
		explained := slices.ContainsFunc(notes, func(note string) bool { return strings.HasPrefix(note, "tool cache "+u.Tool+":") })
		if u.Hits+u.Misses+u.Uploaded == 0 && !explained {
			w.log.Say("tool cache %s: not used: %s", u.Tool, w.whyUnused(e, u.Tool))
			continue
		}
		w.log.Say("tool cache %s: hits %d (%s), misses %d, downloaded %s, uploaded %s",
			u.Tool, u.Hits, ci.Size(u.HitBytes), u.Misses, ci.Size(u.Downloaded), ci.Size(u.Uploaded))
	}
	for _, note := range notes {
		w.log.Say("%s", oneLine(note))
	}
	w.toolUses = uses
	return true
}

// whyUnused returns what the step's init has found out about a tool that has sent no request.
func (w *worker) whyUnused(e *Entry, tool string) string {
	found, err := newReportDir(w.reportDir(), w.secrets).readUpTo(toolclient.ReasonFile(toolScratch, tool), maxMessage)
	if err != nil {
		return "slipway-init did not configure the tool"
	}
	withTurbo := slices.ContainsFunc(e.Assignment.ToolCaches, func(g ci.ToolCacheGrant) bool { return g.Tool == "turbo" })
	reason := cmp.Or(oneLine(string(found)), toolclient.LikelyReason(tool, withTurbo))
	if e.Assignment.Step.Actions != nil {
		reason += "; a job's container and Docker actions have no tool caches"
	}
	return reason
}

func oneLine(text string) string { return strings.Join(strings.Fields(text), " ") }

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
