package imagemover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

const (
	// maxMoveTime bounds the way of one image to an engine, or to the registry.
	maxMoveTime = 30 * time.Minute
	// parallelFetches is the number of images that one attempt fetches concurrently.
	parallelFetches = 3
)

// Request asks for the images of an attempt in one engine.
type Request struct {
	// Record has the fields that identify the attempt and its engine.
	Record imagenames.Record
	Images []ci.InheritedImage
	// Logins are the step's, for the registries of pulled images.
	Logins []ci.RegistryLogin
	Say    func(string)
}

// provider serves one Request.
type provider struct {
	*Mover
	Request
	engine engine
}

// Provide writes an attempt's record, and returns its bindings by the names of the results. A private engine first loses the names of earlier attempts.
// An image that cannot be fetched is no error: its names are then lost.
func (m *Mover) Provide(ctx context.Context, req Request) (map[string]imagenames.Binding, error) {
	err := m.cfg.Records.Write(&req.Record)
	if err != nil {
		return nil, fmt.Errorf("cannot record the step's image names: %w", err)
	}
	e, err := m.open(ctx, req.Record.Engine)
	if err != nil {
		return nil, err
	}
	defer e.release()
	p := &provider{m, req, e}
	if req.Record.Engine != "" {
		err = m.reset(ctx, e, req.Record.Engine)
	}
	if err != nil || len(req.Images) == 0 {
		return nil, err
	}
	bindings, err := p.bindAll(ctx)
	if err != nil {
		return nil, err
	}
	return bindings, m.update(req.Record.ID, func(r *imagenames.Record) {
		for name, b := range bindings {
			r.Names[p.localName(name)] = b
		}
	})
}

func (p *provider) bindAll(ctx context.Context) (map[string]imagenames.Binding, error) {
	bindings := make([]imagenames.Binding, len(p.Images))
	var g errgroup.Group
	g.SetLimit(parallelFetches)
	byID := map[string][]int{}
	for i, image := range p.Images {
		result := image.Result
		bindings[i] = imagenames.Binding{Pulled: p.localName(result.Pulled), Pushed: p.localName(result.Pushed), PushedBefore: p.localName(result.PushedBefore)}
		switch {
		case result.Name == "":
			p.Say(fmt.Sprintf("warning: step %s has set more than %d image names, and this step pulls the others again", image.Step, runimage.MaxResults))
		case result.Lost:
			p.lose(&bindings[i], image, "it was gone when its command ended")
		case image.Foreign != "":
			bindings[i].Lost = fmt.Sprintf("the step starts without the image %s, because step %s built it on %s, and this host has another platform; "+
				"give both steps the same tag arch, or push the image to a registry", p.localName(result.Name), image.Step, image.Foreign)
			p.Say("warning: " + bindings[i].Lost)
		case result.ID != "":
			byID[result.ID] = append(byID[result.ID], i)
		}
	}
	for _, indexes := range byID {
		g.Go(func() error { return p.bind(ctx, indexes, bindings) })
	}
	err := g.Wait()
	if err != nil {
		return nil, err
	}
	names := map[string]imagenames.Binding{}
	for i, image := range p.Images {
		names[image.Result.Name] = bindings[i]
	}
	delete(names, "")
	return names, nil
}

func (p *provider) lose(b *imagenames.Binding, image ci.InheritedImage, cause string) {
	b.Lost = fmt.Sprintf("the step starts without the image %s that step %s left on %s: %s; to get it, run `slipway runs retry %s --from %[2]s`",
		p.localName(image.Result.Name), image.Step, image.Host, cause, p.Record.Run)
	p.Say("warning: " + b.Lost)
}

// newFetch combines what the results at the given indexes say about their image.
func (p *provider) newFetch(indexes []int) *fetch {
	f := &fetch{provider: p, image: p.Images[indexes[0]]}
	for _, i := range indexes {
		result := p.Images[i].Result
		if result.Pulled != "" { // its registry has the image, whatever its other names are
			f.image.Result.Pulled = result.Pulled
		}
		f.image.Result.Immovable = f.image.Result.Immovable && result.Immovable
		f.want.Attested = f.want.Attested || result.Attested
		for _, platform := range (imagenames.Content{Platforms: result.Platforms}).PlatformList() {
			f.want = f.want.With(platform)
		}
	}
	return f
}

// bind fetches one image, and sets the bindings of its names, which are at the given indexes.
func (p *provider) bind(ctx context.Context, indexes []int, bindings []imagenames.Binding) error {
	f := p.newFetch(indexes)
	local, failure := f.run(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for _, i := range indexes {
		image := p.Images[i]
		name := p.localName(image.Result.Name)
		switch {
		case failure != nil && image.Result.Built():
			p.lose(&bindings[i], image, ci.Cut(failure.Error(), 300))
			continue
		case failure != nil:
			p.Say(fmt.Sprintf("image %s: not fetched (%s); a pull of it gets %s", name, ci.Cut(failure.Error(), 300), bindings[i].Pinned()))
			continue
		}
		bindings[i].ID = local.ID
		p.Say(fmt.Sprintf("image %s (%.12s): from step %s on %s%s", name, imagenames.Hex(local.ID), image.Step, image.Host, f.how))
		missing := f.want.MissingIn(local)
		if missing != "" {
			p.Say(fmt.Sprintf("image %s: this Docker engine lacks %s, so the step cannot push or save it", name, missing))
		}
		if p.Record.Engine == "" { // there, only the proxy knows when a name is free
			continue
		}
		err := p.engine.Tag(ctx, local.ID, name)
		if err != nil {
			return fmt.Errorf("cannot name the image %s: %w", name, err)
		}
	}
	return nil
}

// localName gives a name of the cluster's registry the address at which the attempt's engine reaches that.
func (p *provider) localName(name string) string {
	return replaceHost(name, ci.RegistryHost, p.registryHost(&p.Record))
}

func replaceHost(name, from, to string) string {
	path, found := strings.CutPrefix(name, from+"/")
	if !found {
		return name
	}
	return to + "/" + path
}
