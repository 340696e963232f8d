package imagemover

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/agent/runs/preparation"
	"github.com/slipway-ci/slipway/agent/runs/transfer"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

// fetch is the way of one image to an attempt's engine.
type fetch struct {
	*provider
	image ci.InheritedImage
	want  imagenames.Content
	// how says where the image has come from, unless the engine had it.
	how string
}

// errNotNearby is the result of a search in which every engine has answered.
var errNotNearby = errors.New("no engine of this host has the image")

// run holds the image in the attempt's engine. It may lack parts that the engine cannot hold.
func (f *fetch) run(ctx context.Context) (engineapi.Image, error) {
	ctx, cancel := context.WithTimeout(ctx, maxMoveTime)
	defer cancel()
	local, err := f.holdOnce(ctx, func([]holding) (engineapi.Image, error) { return engineapi.Image{}, errNotNearby })
	if err == nil {
		return local, nil
	}
	ctx, finish := preparation.Start(ctx, "image", f.image.Result.Name)
	defer finish()
	local, err = f.holdOnce(ctx, func(holdings []holding) (engineapi.Image, error) { return f.fetchNearby(ctx, holdings) })
	isOnlyInRegistry := f.image.Result.Immovable && !f.image.Result.Built()
	if err == nil || isOnlyInRegistry {
		return local, err
	}
	f.how = ", fetched through the cluster's registry"
	return f.transfer(ctx, errors.Is(err, errNotNearby) && f.leftOnlyHere())
}

// suffices reports whether no other source could give the engine more of the image. The classic store holds one platform.
func (f *fetch) suffices(local engineapi.Image) bool {
	isClassic := len(local.Manifests) == 0
	return local.ID != "" && (f.want.MissingIn(local) == "" || (isClassic && slices.Contains(f.want.PlatformList(), local.Platform())))
}

// holdOnce calls get unless the attempt's engine has the image, so that parallel steps get it once. It records the hold.
func (f *fetch) holdOnce(ctx context.Context, get func([]holding) (engineapi.Image, error)) (engineapi.Image, error) {
	id := f.image.Result.ID
	defer f.lockFetches(f.Record.Engine, id)()
	holdings := f.holdings(f.Record.Run, id)
	local, err := f.findHere(ctx, holdings)
	if err != nil {
		return local, err
	}
	if !f.suffices(local) {
		local, err = get(holdings)
		if err != nil {
			return local, err
		}
		if f.Record.Engine == "" {
			f.cfg.Arrived(ctx, local.ID)
		}
	}
	held := imagenames.Held{Step: f.image.Step, ID: id, Local: local.ID, Inherited: true}
	return local, f.update(f.Record.ID, func(r *imagenames.Record) {
		r.Held = append(r.Held, held)
		if f.want.Platforms != "" {
			content := f.want
			content.Missing = content.MissingIn(local)
			r.Contents[local.ID] = content
		}
	})
}

// leftOnlyHere reports whether all ancestors that have left the image ran on this host.
func (f *fetch) leftOnlyHere() bool {
	return !slices.ContainsFunc(f.Images, func(i ci.InheritedImage) bool {
		return i.Result.ID == f.image.Result.ID && i.Agent != f.Agent
	})
}

// hold keeps an image for the attempt.
func (f *fetch) hold(ctx context.Context, ref string) (engineapi.Image, error) {
	local, err := f.engine.Inspect(ctx, ref)
	switch {
	case err != nil:
		return local, err
	case local.ID == "":
		return local, ci.Errorf(ci.NotFound, "the Docker engine has no image %s", ref)
	case !imagenames.ValidID(local.ID):
		return engineapi.Image{}, fmt.Errorf("the Docker engine has reported the invalid image ID %.80q", local.ID)
	}
	return local, f.engine.Tag(ctx, local.ID, f.Record.HoldName(local.ID))
}

// findHere returns the zero value if the attempt's engine lacks the image.
func (f *fetch) findHere(ctx context.Context, holdings []holding) (engineapi.Image, error) {
	candidates := []string{f.image.Result.ID}
	for _, h := range holdings {
		if h.record.Engine == f.Record.Engine && !slices.Contains(candidates, h.Local) {
			candidates = append(candidates, h.Local)
		}
	}
	for _, candidate := range candidates {
		local, err := f.hold(ctx, candidate)
		if !isNotFound(err) {
			return local, err
		}
	}
	return engineapi.Image{}, nil
}

// fetchNearby tries the host's other engines, and the registry of a pulled image. The error is errNotNearby unless an
// engine may have the image.
func (f *fetch) fetchNearby(ctx context.Context, holdings []holding) (engineapi.Image, error) {
	failure := errNotNearby
	for _, h := range holdings {
		if h.record.Engine == f.Record.Engine {
			continue
		}
		local, err := f.copyFrom(ctx, h)
		if err == nil && f.suffices(local) {
			f.how = ", copied from another engine of this host"
			return local, nil
		}
		if err == nil {
			err = fmt.Errorf("the copy lacks %s", f.want.MissingIn(local))
		}
		if !isNotFound(err) {
			failure = err
		}
		f.cfg.Log.Warn("cannot copy an image between engines", "image", f.image.Result.Name, "error", err)
	}
	if f.image.Result.Pulled == "" {
		return engineapi.Image{}, failure
	}
	local, err := f.pullAgain(ctx)
	if err == nil && f.suffices(local) {
		f.how = ", pulled by its digest"
		return local, nil
	}
	if err != nil && f.image.Result.Immovable {
		failure = err
	}
	return engineapi.Image{}, failure
}

func (f *fetch) copyFrom(ctx context.Context, h holding) (engineapi.Image, error) {
	source, err := f.open(ctx, h.record.Engine)
	if err != nil {
		return engineapi.Image{}, err
	}
	defer source.release()
	name := f.Record.HoldName(h.Local)
	err = source.Tag(ctx, h.Local, h.record.HoldName(h.Local)) // the image must outlast that name
	if err == nil {
		err = f.engine.copyFrom(ctx, source, h.Local, name)
	}
	if err != nil {
		return engineapi.Image{}, err
	}
	return f.hold(ctx, name)
}

// pullAgain pulls each platform that the run has pulled, if the engine can hold several.
func (f *fetch) pullAgain(ctx context.Context) (engineapi.Image, error) {
	pinned := f.localName(f.image.Result.Pulled)
	named, err := reference.ParseNormalizedNamed(pinned)
	if err != nil {
		return engineapi.Image{}, err
	}
	var login ci.RegistryLogin
	i := slices.IndexFunc(f.Logins, func(l ci.RegistryLogin) bool { return l.Registry == reference.Domain(named) })
	if i >= 0 {
		login = f.Logins[i]
	}
	first := engineapi.HostPlatform(f.want.PlatformList())
	others := slices.DeleteFunc(f.want.PlatformList(), func(platform string) bool { return platform == first })
	var local engineapi.Image
	for _, platform := range append([]string{first}, others...) {
		err = f.engine.Pull(ctx, pinned, platform, authOf(login))
		if err == nil {
			local, err = f.hold(ctx, pinned)
		}
		if err != nil || f.suffices(local) {
			break
		}
	}
	return local, err
}

// transfer gets the image through the cluster's registry. If its host has deleted it, only an earlier upload can have it.
func (f *fetch) transfer(ctx context.Context, deleted bool) (local engineapi.Image, _ error) {
	switch {
	case f.cfg.Registry == nil && deleted:
		return local, errDeleted
	case f.cfg.Registry == nil:
		return local, transfer.Lost("this host's Docker engine cannot reach the cluster's registry")
	}
	id := f.image.Result.ID
	failure := transfer.Fetch{
		Ask: f.cfg.Ask, Wanted: caches.Wanted{Attempt: f.Record.Attempt, Image: id}, MaxOutage: transfer.MaxOutage,
		Find: func(ctx context.Context) (caches.Location, error) {
			at, err := f.findUpload(ctx, &f.Record, id)
			if err == nil && at.Object == "" && deleted {
				return at, errDeleted
			}
			return at, err
		},
		Download: func(ctx context.Context, _ caches.Location) (err error) {
			local, err = f.holdOnce(ctx, func([]holding) (engineapi.Image, error) { return f.download(ctx) })
			return err
		},
		Waiting: func() {
			f.Say(fmt.Sprintf("waiting for %s to upload the image %s of step %s", f.image.Host, f.image.Result.Name, f.image.Step))
		},
	}.Run(ctx)
	return local, failure
}

// download pulls a transfer, which moves only the layers that the engine lacks. On the containerd store, a pull omits
// other platforms, attestations, and the blobs of layers that are unpacked already. A load adds those.
func (f *fetch) download(ctx context.Context) (engineapi.Image, error) {
	defer f.lockTransferName(f.Record.Engine, f.image.Result.ID)()
	access := f.cfg.Registry(f.Record.Run)
	repository, tag := transferOf(&f.Record, f.image.Result.ID)
	name := f.registryHost(&f.Record) + "/" + repository + ":" + tag
	err := f.engine.Pull(ctx, name, engineapi.HostPlatform(f.want.PlatformList()), authOf(access.Login()))
	if err != nil {
		return engineapi.Image{}, err
	}
	local, err := f.hold(ctx, name)
	err = errors.Join(err, f.engine.dropName(ctx, name))
	if err != nil || local.IsComplete() {
		return local, err
	}
	err = f.engine.complete(ctx, local, f.Record.HoldName(local.ID), access, repository)
	if err != nil {
		return local, fmt.Errorf("cannot load the rest of the image: %w", err)
	}
	return f.hold(ctx, local.ID)
}
