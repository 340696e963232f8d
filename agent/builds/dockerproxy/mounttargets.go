package dockerproxy

import (
	"context"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/imagelinks"
)

// resolveTargets frees the targets of a container's mounts of its image's symbolic links, so that the engine accepts
// the copies of installCA.
func (p *Proxy) resolveTargets(ctx context.Context, o object, host *object, version string) error {
	var points imagelinks.MountPoints
	err := eachTarget(host, func(target string) string {
		points.Movable = append(points.Movable, target)
		return target
	})
	if err != nil || len(points.Movable) == 0 {
		return err
	}
	name, err := o.text("Image")
	if err != nil {
		return err
	}
	id, err := p.imageID(ctx, name)
	if err != nil || id == "" { // the engine reports a missing image
		return err
	}
	points.Fixed, err = p.fixedTargets(ctx, o, *host, version)
	if err != nil {
		return err
	}
	withContainer := func(read func(container string) error) error { return p.withContainer(ctx, name, read) }
	moves, err := p.links.Resolve(ctx, imagelinks.Image{ID: id, API: p.api, WithContainer: withContainer}, points)
	if err != nil {
		return err
	}
	return eachTarget(host, moves.Apply)
}

// eachTarget replaces the absolute targets of Binds and Mounts. The engine refuses other targets.
func eachTarget(host *object, replace func(target string) string) error {
	binds, err := list[string](*host, "Binds")
	if err != nil {
		return err
	}
	for i, b := range binds {
		parts := strings.SplitN(b, ":", 3)
		if len(parts) > 1 && path.IsAbs(parts[1]) {
			parts[1] = replace(parts[1])
			binds[i] = strings.Join(parts, ":")
		}
	}
	if binds != nil {
		err = host.setAny("Binds", binds)
	}
	if err != nil {
		return err
	}
	return eachMount(host, func(m *object) error {
		target, err := m.text("Target")
		if err != nil || !path.IsAbs(target) {
			return err
		}
		return m.setAny("Target", replace(target))
	})
}

// fixedTargets returns the mount points that the engine adds to Binds and Mounts: the declared volumes, Tmpfs, and
// the mounts of VolumesFrom.
func (p *Proxy) fixedTargets(ctx context.Context, o, host object, version string) ([]string, error) {
	fixed := targets{}
	declared, err := p.anonymousVolumes(ctx, o, host, fixed, version)
	return slices.AppendSeq(declared, maps.Keys(fixed)), err
}

// withContainer calls read with a container of the image that is never started. Its labels let the attempt's end
// remove it, should that fail here.
func (p *Proxy) withContainer(ctx context.Context, image string, read func(container string) error) error {
	cfg := &container.Config{Image: image, Entrypoint: []string{"/never-started"}, Labels: p.cfg.Labels}
	created, err := p.api.ContainerCreate(ctx, cfg, &container.HostConfig{NetworkMode: network.NetworkNone}, nil, nil, "")
	if err != nil {
		return err
	}
	err = read(created.ID)
	_ = p.api.ContainerRemove(ctx, created.ID, container.RemoveOptions{RemoveVolumes: true, Force: true})
	return err
}
