package imagemover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/distribution/reference"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/internal/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/internal/runs/preparation"
	"github.com/slipway-ci/slipway/agent/internal/runs/transfer"
	"github.com/slipway-ci/slipway/internal/runs/caches"
	"github.com/slipway-ci/slipway/internal/runs/runimage"
	"github.com/slipway-ci/slipway/shared/ci"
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

// Provide writes an attempt's record, and returns its names. A private engine first loses the names of earlier attempts.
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
	names, err := p.bindAll(ctx)
	if err != nil {
		return nil, err
	}
	return names, m.update(req.Record.ID, func(r *imagenames.Record) { r.Names = names })
}

func (p *provider) bindAll(ctx context.Context) (map[string]imagenames.Binding, error) {
	bindings := make([]imagenames.Binding, len(p.Images))
	var g errgroup.Group
	g.SetLimit(parallelFetches)
	byID := map[string][]int{}
	for i, image := range p.Images {
		if image.Foreign != "" {
			bindings[i].Lost = fmt.Sprintf("the step starts without the image %s, because step %s built it on %s, and this host has another platform; "+
				"give both steps the same tag arch, or push the image to a registry", p.localName(image.Result.Name), image.Step, image.Foreign)
			p.Say("warning: " + bindings[i].Lost)
			continue
		}
		byID[image.Result.ID] = append(byID[image.Result.ID], i)
	}
	delete(byID, "")
	for _, indexes := range byID {
		g.Go(func() error { return p.bind(ctx, indexes, bindings) })
	}
	err := g.Wait()
	if err != nil {
		return nil, err
	}
	names := map[string]imagenames.Binding{}
	for i, image := range p.Images {
		isPullLost := image.Result.Pulled != "" && bindings[i].ID == "" // the step can pull it again
		if image.Result.Name == "" {
			p.Say(fmt.Sprintf("warning: step %s has set more than %d image names, and this step starts without the others", image.Step, runimage.MaxResults))
		} else if !isPullLost {
			names[p.localName(image.Result.Name)] = bindings[i]
		}
	}
	return names, nil
}

// bind fetches one image, and sets the bindings of its names, which are at the given indexes.
func (p *provider) bind(ctx context.Context, indexes []int, bindings []imagenames.Binding) error {
	first := p.Images[indexes[0]]
	for _, i := range indexes {
		if p.Images[i].Result.Pulled != "" { // its registry has the image, whatever its other names are
			first.Result.Pulled = p.Images[i].Result.Pulled
		}
	}
	local, how, failure := p.fetch(ctx, first)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	for _, i := range indexes {
		image := p.Images[i]
		name := p.localName(image.Result.Name)
		if failure != nil {
			bindings[i].Lost = fmt.Sprintf("the step starts without the image %s that step %s left on %s: %s; to get it, run `slipway runs retry %s --from %[2]s`",
				name, image.Step, image.Host, ci.Cut(failure.Error(), 300), p.Record.Run)
			p.Say("warning: " + bindings[i].Lost)
			continue
		}
		bindings[i] = imagenames.Binding{ID: local, Pulled: p.localName(image.Result.Pulled), Pushed: p.localName(image.Result.Pushed)}
		p.Say(fmt.Sprintf("image %s (%.12s): from step %s on %s%s", name, imagenames.Hex(local), image.Step, image.Host, how))
		if p.Record.Engine == "" { // there, only the proxy knows when a name is free
			continue
		}
		err := p.engine.tag(ctx, local, name)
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

// errNotNearby is the result of a search in which every engine has answered.
var errNotNearby = errors.New("no engine of this host has the image")

// fetch holds an image in the attempt's engine, and returns its ID there.
func (p *provider) fetch(ctx context.Context, image ci.InheritedImage) (local, how string, err error) {
	ctx, cancel := context.WithTimeout(ctx, maxMoveTime)
	defer cancel()
	local, err = p.holdOnce(ctx, image, func([]holding) (string, error) { return "", errNotNearby })
	if err == nil {
		return local, "", nil
	}
	ctx, finish := preparation.Start(ctx, "image", image.Result.Name)
	defer finish()
	local, err = p.holdOnce(ctx, image, func(holdings []holding) (copied string, err error) {
		copied, how, err = p.fetchNearby(ctx, image, holdings)
		return copied, err
	})
	if err == nil {
		return local, how, nil
	}
	deleted := errors.Is(err, errNotNearby) && p.leftOnlyHere(image.Result.ID)
	local, err = p.transfer(ctx, image, deleted)
	return local, ", fetched through the cluster's registry", err
}

// holdOnce calls get unless the attempt's engine has an image, so that parallel steps get it once. It records the hold.
func (p *provider) holdOnce(ctx context.Context, image ci.InheritedImage, get func([]holding) (local string, _ error)) (string, error) {
	id := image.Result.ID
	defer p.lockFetches(p.Record.Engine, id)()
	holdings := p.holdings(p.Record.Run, id)
	local, err := p.findHere(ctx, id, holdings)
	if err != nil {
		return "", err
	}
	if local == "" {
		local, err = get(holdings)
		if err != nil {
			return "", err
		}
		if p.Record.Engine == "" {
			p.cfg.Arrived(ctx, local)
		}
	}
	held := imagenames.Held{Step: image.Step, ID: id, Local: local, Inherited: true}
	return local, p.update(p.Record.ID, func(r *imagenames.Record) { r.Held = append(r.Held, held) })
}

// leftOnlyHere reports whether all ancestors that have left an image ran on this host. LeftHere names no agent.
func (p *provider) leftOnlyHere(id string) bool {
	return !slices.ContainsFunc(p.Images, func(i ci.InheritedImage) bool { return i.Result.ID == id && i.Agent != "" && i.Agent != p.Agent })
}

// hold keeps an image for the attempt, and returns its ID.
func (p *provider) hold(ctx context.Context, ref string) (string, error) {
	local, err := p.engine.imageID(ctx, ref)
	if err != nil {
		return "", err
	}
	return local, p.engine.tag(ctx, local, p.Record.HoldName(local))
}

// findHere returns "" if the attempt's engine lacks an image.
func (p *provider) findHere(ctx context.Context, id string, holdings []holding) (string, error) {
	candidates := []string{id}
	for _, h := range holdings {
		if h.record.Engine == p.Record.Engine && !slices.Contains(candidates, h.Local) {
			candidates = append(candidates, h.Local)
		}
	}
	for _, candidate := range candidates {
		local, err := p.hold(ctx, candidate)
		if !isNotFound(err) {
			return local, err
		}
	}
	return "", nil
}

// fetchNearby tries the host's other engines, and the registry of a pulled image. The error is errNotNearby unless an
// engine may have the image.
func (p *provider) fetchNearby(ctx context.Context, image ci.InheritedImage, holdings []holding) (local, how string, _ error) {
	failure := errNotNearby
	for _, h := range holdings {
		if h.record.Engine == p.Record.Engine {
			continue
		}
		local, err := p.copyFrom(ctx, h)
		if err == nil {
			return local, ", copied from another engine of this host", nil
		}
		if !isNotFound(err) {
			failure = err
		}
		p.cfg.Log.Warn("cannot copy an image between engines", "image", image.Result.Name, "error", err)
	}
	if image.Result.Pulled != "" {
		local, err := p.pullAgain(ctx, image.Result)
		if err == nil {
			return local, ", pulled again by its digest", nil
		}
	}
	return "", "", failure
}

func (p *provider) copyFrom(ctx context.Context, h holding) (string, error) {
	source, err := p.open(ctx, h.record.Engine)
	if err != nil {
		return "", err
	}
	defer source.release()
	loaded, err := p.engine.copyFrom(ctx, source, h.Local)
	if err != nil {
		return "", err
	}
	return p.hold(ctx, loaded)
}

// pullAgain fails if the digest yields another image here, as it does for another platform.
func (p *provider) pullAgain(ctx context.Context, result ci.ImageResult) (string, error) {
	pinned := p.localName(result.Pulled)
	named, err := reference.ParseNormalizedNamed(pinned)
	if err != nil {
		return "", err
	}
	var login ci.RegistryLogin
	i := slices.IndexFunc(p.Logins, func(l ci.RegistryLogin) bool { return l.Registry == reference.Domain(named) })
	if i >= 0 {
		login = p.Logins[i]
	}
	repository, digest, _ := strings.Cut(pinned, "@")
	err = p.engine.pull(ctx, repository, digest, login)
	if err != nil {
		return "", err
	}
	return p.hold(ctx, result.ID)
}

// transfer gets an image through the cluster's registry. If its host has deleted it, only an earlier upload can have it.
func (p *provider) transfer(ctx context.Context, image ci.InheritedImage, deleted bool) (local string, _ error) {
	switch {
	case p.cfg.Registry == nil && deleted:
		return "", errDeleted
	case p.cfg.Registry == nil:
		return "", transfer.Lost("this host's Docker engine cannot reach the cluster's registry")
	}
	id := image.Result.ID
	failure := transfer.Fetch{
		Ask: p.cfg.Ask, Wanted: caches.Wanted{Attempt: p.Record.Attempt, Image: id}, MaxOutage: transfer.MaxOutage,
		Find: func(ctx context.Context) (caches.Location, error) {
			at, err := p.findUpload(ctx, &p.Record, id)
			if err == nil && at.Object == "" && deleted {
				return at, errDeleted
			}
			return at, err
		},
		Download: func(ctx context.Context, _ caches.Location) (err error) {
			local, err = p.holdOnce(ctx, image, func([]holding) (string, error) { return p.download(ctx, id) })
			return err
		},
		Waiting: func() {
			p.Say(fmt.Sprintf("waiting for %s to upload the image %s of step %s", image.Host, image.Result.Name, image.Step))
		},
	}.Run(ctx)
	return local, failure
}

// download pulls a transfer. The engines move only the layers that the registry or the target lacks.
func (p *provider) download(ctx context.Context, id string) (string, error) {
	defer p.lockTransferName(p.Record.Engine, id)()
	repository, tag := transferOf(&p.Record, id)
	repository = p.registryHost(&p.Record) + "/" + repository
	err := p.engine.pull(ctx, repository, tag, p.cfg.Registry(p.Record.Run).Login())
	if err != nil {
		return "", err
	}
	local, err := p.hold(ctx, repository+":"+tag)
	return local, errors.Join(err, p.engine.untag(ctx, repository+":"+tag))
}
