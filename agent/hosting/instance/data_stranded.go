package instance

import (
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/shared/service"
)

// storage is where a container keeps its files, as the engine reports it.
type storage struct {
	// anonymous maps paths to the volumes that the engine has created for the image's VOLUMEs.
	anonymous map[string]string
	binds     []string // their paths in the container
	// stranded lists the anonymous volumes inside the service's volumes, in a container that an
	// older agent has created. Their data belongs on the service's volumes.
	stranded []nested
}

func describeStorage(mounts []container.MountPoint, labels map[string]string) storage {
	s, volumes := storage{anonymous: map[string]string{}}, map[string]string{}
	for _, m := range mounts {
		switch {
		case m.Type == mount.TypeBind:
			s.binds = append(s.binds, m.Destination)
		case m.Type != mount.TypeVolume:
		case strings.HasPrefix(m.Name, volumeName("")):
			volumes[m.Destination] = m.Name
		default:
			s.anonymous[m.Destination] = m.Name
		}
	}
	if labels[labelRevision] == "" {
		s.stranded = nestedIn(volumes, slices.Collect(maps.Keys(s.anonymous)))
	}
	return s
}

// bindsAmong reports whether each bind mount is in a list.
func (s storage) bindsAmong(mounts []mount.Mount) bool {
	return !slices.ContainsFunc(s.binds, func(dir string) bool {
		return !slices.ContainsFunc(mounts, func(m mount.Mount) bool { return m.Target == dir })
	})
}

// undeclared returns the sorted paths of the anonymous volumes that a configuration does not call temporary.
func (s storage) undeclared(c *service.Config) []string {
	return service.Uncovered(slices.Collect(maps.Keys(s.anonymous)), c.Temporary)
}

func (s storage) isStranded(dir string) bool {
	return slices.ContainsFunc(s.stranded, func(n nested) bool { return n.path == dir })
}

// warnings names the paths whose data does not outlive the container.
// A new rollout has none, unless a link on a volume has made one.
func (s storage) warnings(c *service.Config) (all []string) {
	for _, dir := range s.undeclared(c) {
		if !s.isStranded(dir) {
			all = append(all, fmt.Sprintf("the image declares VOLUME %s, and its data is on no volume; "+
				"mount a volume at exactly that path, or list it under `temporary`", dir))
			continue
		}
		all = append(all, fmt.Sprintf("the data in %s, a VOLUME of the image, is not on the service's volume yet; "+
			"the agent copies it there when the instance is next stopped or restarted", dir))
	}
	return all
}

// rescue copies the stranded data of a stopped container to the service's volumes. It can be repeated
// until the container is removed, because no other instance starts on those volumes before that.
func (w *worker) rescue(ctx context.Context, c containerState) error {
	e := w.m.engine
	for _, n := range c.stranded {
		volumes := []string{n.volume, c.anonymous[n.path]}
		err := e.withHelper(ctx, c.image, volumes, func(from *helper) error {
			return e.withHelper(ctx, c.image, volumes, func(to *helper) error { return w.copyStranded(ctx, from, to, n, c.anonymous[n.path]) })
		})
		if err != nil {
			return temporary{fmt.Errorf("cannot copy the data in %s from the Docker volume %s to the service's volume: %w", n.path, volumes[1], err)}
		}
	}
	return nil
}

func (w *worker) copyStranded(ctx context.Context, from, to *helper, n nested, anonymous string) error {
	if _, empty, err := from.peek(ctx, helperPath(anonymous)); err != nil || empty {
		return err
	}
	// An interrupted copy may have left a file at the path itself, so only its parents must be directories.
	parent, target := directory{}, path.Join(helperPath(n.volume), n.sub)
	if dir := path.Dir(n.sub); dir != "." {
		var err error
		if parent, err = to.descend(ctx, n.volume, dir); err != nil {
			return err
		}
	}
	if parent.blocked {
		w.log.Warn("the path of a VOLUME leads through a link, so its data stays in a Docker volume", "path", n.path, "volume", anonymous)
		return nil
	}
	for _, dir := range parent.missing {
		if err := to.putDirectory(ctx, dir, ownership{mode: 0o755}); err != nil {
			return err
		}
	}
	if !slices.Contains(w.snapshot().SetAside, anonymous) {
		// The anonymous volume has hidden whatever the service's volume has at that path.
		hidden, empty, err := to.peek(ctx, target)
		if err == nil && hidden != nil && !empty {
			err = to.replace(ctx, target+".hidden-"+string(w.id), from, target)
		}
		if err == nil {
			err = w.update(func(r *record) { r.SetAside = append(slices.Clip(r.SetAside), anonymous) })
		}
		if err != nil {
			return err
		}
	}
	if err := to.replace(ctx, target, from, helperPath(anonymous)); err != nil {
		return err
	}
	w.log.Warn("copied the data of a VOLUME to the service's volume; check it, then delete the original with `docker volume rm`",
		"path", n.path, "original", anonymous)
	return nil
}
