package imagemover

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// Ending says what becomes of an attempt's images.
type Ending struct {
	// Passes means that later steps start with the attempt's names.
	Passes bool
	// Scratch means that nothing is held afterwards, not even what the attempt has inherited.
	Scratch bool
	// EngineLost means that its private engine has stopped, and is not worth a start.
	EngineLost bool
}

// Commit ends a record after its Docker socket has closed, and returns what the attempt has left. It is idempotent.
// The results are complete even with an error of the engine.
func (m *Mover) Commit(ctx context.Context, id string, how Ending) ([]ci.ImageResult, error) {
	r, err := m.cfg.Records.Read(id)
	if r == nil {
		return nil, err
	}
	if !r.Ended.IsZero() {
		return r.Results, nil
	}
	switch {
	case how.Passes && r.Passive:
		r.Results, err = readPushes(r.PushLog)
	case how.Passes:
		m.addResults(r)
	}
	unused := len(r.Names)+len(r.Held) == 0 && !how.Scratch
	if how.Scratch {
		r.Held = nil
	}
	if !how.EngineLost {
		err = errors.Join(err, m.leaveEngine(ctx, r, unused))
	}
	return r.Results, errors.Join(err, m.update(id, func(stored *imagenames.Record) {
		stored.Unused = unused
		stored.Held = r.Held
		stored.Results = r.Results
		stored.Names = nil
		stored.Unnamed = nil
		stored.Ended = time.Now()
	}))
}

// addResults puts pulled names last, because they matter least if there are too many.
func (m *Mover) addResults(r *imagenames.Record) {
	host := m.registryHost(r)
	canonical := func(name string) string { return replaceHost(name, host, ci.RegistryHost) }
	var own, pulled []ci.ImageResult
	for _, name := range slices.Sorted(maps.Keys(r.Names)) {
		b := r.Names[name]
		if !b.Own {
			continue
		}
		result := ci.ImageResult{
			Name: canonical(name), ID: b.ID, Lost: b.Lost != "",
			Pulled: canonical(b.Pulled), Pushed: canonical(b.Pushed), PushedBefore: canonical(b.PushedBefore),
			Platforms: r.Contents[b.ID].Platforms, Attested: r.Contents[b.ID].Attested,
		}
		i := slices.IndexFunc(r.Held, func(h imagenames.Held) bool { return h.Local == b.ID })
		if i >= 0 { // other hosts may have it under that ID
			result.ID = r.Held[i].ID
		}
		result.Immovable = b.Built() && m.cfg.Registry == nil
		if b.Pulled == "" {
			own = append(own, result)
		} else {
			pulled = append(pulled, result)
		}
	}
	r.Results = runimage.WithinLimits(append(own, pulled...))
	for _, result := range r.Results {
		isHeld := slices.ContainsFunc(r.Held, func(h imagenames.Held) bool { return h.ID == result.ID && !h.Inherited })
		if result.ID == "" || isHeld {
			continue
		}
		local := r.Names[replaceHost(result.Name, ci.RegistryHost, host)].ID
		r.Held = append(r.Held, imagenames.Held{Step: r.Step, ID: result.ID, Local: local, Pulled: result.Pulled != ""})
	}
}

// readPushes returns the results of a build step. Its image is in the cluster's registry, and no host holds it.
func readPushes(path string) (results []ci.ImageResult, _ error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	var pushes []buildjob.Push
	if err == nil {
		err = json.Unmarshal(data, &pushes)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read which tags the build has pushed: %w", err)
	}
	for _, push := range pushes {
		name := runimage.Name(push.Name)
		results = append(results, ci.ImageResult{
			Name: name, ID: runimage.Digest(push.Ref), Pulled: push.Ref, Pushed: runimage.Repository(name) + "@" + push.Digest, Immovable: true,
		})
	}
	return runimage.WithinLimits(results), nil
}

// leaveEngine releases the holds that no later step needs. An unused engine has none.
func (m *Mover) leaveEngine(ctx context.Context, r *imagenames.Record, unused bool) error {
	ctx, cancel := context.WithTimeout(ctx, resetTimeout)
	defer cancel()
	e, err := m.open(ctx, r.Engine)
	if err != nil {
		return err
	}
	defer e.release()
	if !unused {
		err = e.keepHolds(ctx, r, r.Held)
	}
	if r.Engine != "" {
		err = errors.Join(err, m.keepNames(ctx, e, r))
	}
	if err != nil {
		return fmt.Errorf("cannot keep the step's images for later steps: %w", err)
	}
	return nil
}
