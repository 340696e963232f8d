package dockerproxy

import (
	"context"
	"net/url"
	"time"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// watchWait bounds the queries to the engine after a request.
const watchWait = 30 * time.Second

// imageWatch reports one request's changes of images to the UndoLog. A nil watch does nothing.
type imageWatch struct {
	proxy *Proxy
	// before has the image of each tag, and existed all images, at the start of a request that will be undone.
	// Both are nil for other requests.
	before  map[string]string
	existed map[string]bool
	mark    int // of the UndoLog, from before both were read

	// isPull is set for a try's pull, which keeps its images and its new tags for the next try.
	isPull bool

	changes map[string]*change // by tag; the values are nil if the request is not undone
}

// newWatch returns the watch of a request that can change images. The caller must finish it.
// A pull is kept: it gives a tag the registry's image, and a tag must not move backwards.
// Only a try restores a tag that it has moved, which the developer may have built.
func (p *Proxy) newWatch(ctx context.Context, isPull bool) (*imageWatch, error) {
	if p.cfg.Undo == nil {
		return nil, nil
	}
	w := &imageWatch{proxy: p, isPull: isPull, changes: map[string]*change{}}
	if p.cfg.Debug == "" || (isPull && !p.cfg.Try) {
		return w, nil
	}
	err := w.snapshot(ctx)
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "slipway: cannot list the host's images, which the step must restore: %w", err)
	}
	return w, nil
}

func (w *imageWatch) snapshot(ctx context.Context) error {
	w.mark = w.proxy.cfg.Undo.mark()
	var all []engineapi.Image
	err := w.proxy.engine.List(ctx, "", url.Values{"all": {"1"}}, &all)
	w.before = map[string]string{}
	w.existed = map[string]bool{}
	for _, found := range all {
		w.existed[found.ID] = true
		for _, name := range found.RepoTags {
			w.before[runimage.Name(name)] = found.ID
		}
	}
	return err
}

// name notes that the request sets or removes a name.
func (w *imageWatch) name(name string) {
	if w == nil {
		return
	}
	tag := runimage.Name(name)
	if tag == "" || w.changes[tag] != nil {
		return
	}
	w.changes[tag] = nil
	isNewPull := w.isPull && w.before[tag] == ""
	if w.before != nil && !isNewPull {
		w.changes[tag] = w.proxy.cfg.Undo.begin(w.proxy.cfg.Debug, tag, w.before[tag], w.mark)
	}
}

// afterRequest returns the context for work that must follow a request, also if its client has gone.
func afterRequest(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), watchWait)
}

// finish records what the request has done, also if its client has gone.
func (w *imageWatch) finish(ctx context.Context, results []string, failed bool) {
	if w == nil {
		return
	}
	ctx, cancel := afterRequest(ctx)
	defer cancel()
	p := w.proxy
	defer p.api.Close() // only closes idle connections
	for tag, c := range w.changes {
		switch {
		case c != nil:
			results = append(results, p.cfg.Undo.finish(ctx, p.api, c, failed))
		case !failed:
			p.cfg.Undo.keep(ctx, p.api, tag)
		}
	}
	for _, id := range results {
		if w.existed != nil && !w.isPull && id != "" && !w.existed[id] {
			w.existed[id] = true
			p.cfg.Undo.created(p.cfg.Debug, id)
		}
	}
}
