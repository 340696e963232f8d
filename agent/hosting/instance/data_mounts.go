package instance

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/agent/runs/passwd"
	"github.com/slipway-ci/slipway/shared/service"
)

// nested is a path of a container that lies inside one of the service's volumes.
type nested struct {
	path   string // in the container
	volume string // the Docker volume's name
	sub    string // relative to the top of the volume
}

// nestedIn returns the paths that lie below a mount point, each with its innermost volume, parents first.
// volumes maps mount points to names.
func nestedIn(volumes map[string]string, paths []string) (found []nested) {
	for _, p := range paths {
		if p = path.Join("/", p); volumes[p] != "" {
			continue
		}
		for dir := path.Dir(p); dir != "/"; dir = path.Dir(dir) {
			if name := volumes[dir]; name != "" {
				found = append(found, nested{path: p, volume: name, sub: strings.TrimPrefix(p, dir+"/")})
				break
			}
		}
	}
	slices.SortFunc(found, func(a, b nested) int { return cmp.Compare(a.path, b.path) })
	return slices.Compact(found)
}

// layout prepares the volumes of one instance. No container may use them meanwhile.
type layout struct {
	*worker
	a       *service.Assignment
	imageID string
	helper  *helper
	// uid and gid are the container's user. An image that starts as root sets the owners that it needs.
	uid, gid int
}

// arrangeVolumes returns the mounts of a container. It gives new volumes to the container's user,
// and binds each VOLUME of the image that lies inside a volume to that volume's own directory.
// The engine would put an anonymous volume there, which is deleted with the container.
func (w *worker) arrangeVolumes(ctx context.Context, a *service.Assignment, img *image.InspectResponse) (mounts []mount.Mount, err error) {
	volumes := map[string]string{}
	for _, v := range a.Volumes {
		volumes[v.Path] = volumeName(v.ID)
	}
	user, inner := a.Config.User, []nested(nil)
	if img.Config != nil {
		user, inner = cmp.Or(user, img.Config.User), nestedIn(volumes, slices.Collect(maps.Keys(img.Config.Volumes)))
	}
	name, _, _ := strings.Cut(user, ":")
	plain := len(volumes) == 0 || len(inner) == 0 && (name == "" || name == "0" || name == "root")
	for _, v := range a.Volumes {
		// Seeding an empty volume would give it back to the owner that it has in the image.
		mounts = append(mounts, volumeMount(volumeName(v.ID), v.Path, plain))
	}
	if plain {
		return mounts, nil
	}
	err = w.m.engine.withHelper(ctx, img.ID, slices.Collect(maps.Values(volumes)), func(h *helper) error {
		l := &layout{worker: w, a: a, imageID: img.ID, helper: h}
		if err := l.findUser(ctx, user); err != nil {
			return err
		}
		if err := l.seed(ctx); err != nil {
			return err
		}
		for _, n := range inner {
			bind, err := l.bind(ctx, n)
			if err != nil {
				return fmt.Errorf("%s: %w", n.path, err)
			}
			mounts = append(mounts, bind...)
		}
		w.note(func(r *record) { r.Seeding = nil })
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("cannot prepare the volumes: %w", err)
	}
	return mounts, nil
}

// findUser resolves the container's user. An unknown name stays root, and the engine refuses it at the start.
func (l *layout) findUser(ctx context.Context, user string) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	owner, _, err := passwd.Resolve(ctx, l.m.engine.api, l.helper.name, user)
	uid, gid, _ := strings.Cut(owner, ":")
	l.uid, _ = strconv.Atoi(uid)
	l.gid, _ = strconv.Atoi(gid) // a user without an entry has group 0
	return err
}

// seed fills the empty volumes from the image and gives them to the user. Other volumes keep their owners.
func (l *layout) seed(ctx context.Context) error {
	var fresh []mount.Mount
	var names, warnings []string
	for _, v := range l.a.Volumes {
		name := volumeName(v.ID)
		top, empty, err := l.helper.peek(ctx, helperPath(name))
		switch {
		case err != nil:
			return err
		case empty || slices.Contains(l.snapshot().Seeding, name):
			fresh, names = append(fresh, volumeMount(name, v.Path, true)), append(names, name)
		case top != nil && l.uid != 0 && top.Uid != l.uid && top.Mode&0o022 == 0:
			warnings = append(warnings, fmt.Sprintf("volume %s has data and belongs to user %d, so user %d cannot create files in %s; "+
				"change the owner in a deployment with `user: root`", v.Name, top.Uid, l.uid, v.Path))
		}
	}
	l.note(func(r *record) { r.Seeding, r.VolumeWarnings = names, warnings })
	if len(fresh) == 0 {
		return nil
	}
	if err := l.m.engine.withContainer(ctx, l.imageID, fresh, func(string) error { return nil }); err != nil || l.uid == 0 {
		return err
	}
	for _, name := range names {
		if err := l.create(ctx, helperPath(name), helperPath(name)); err != nil {
			return err
		}
	}
	return nil
}

// create creates or updates a directory with the ownership of another, for the container's user.
func (l *layout) create(ctx context.Context, dir, like string) error {
	o := ownership{mode: 0o755}
	header, _, err := l.helper.peek(ctx, like)
	if err != nil {
		return err
	}
	if header != nil && header.Typeflag == tar.TypeDir {
		o = ownership{uid: header.Uid, gid: header.Gid, mode: header.Mode}
	}
	if l.uid != 0 && o.uid != l.uid {
		o.uid, o.gid, o.mode = l.uid, l.gid, o.mode|0o700
	}
	return l.helper.putDirectory(ctx, dir, o)
}

// bind returns the mount that keeps a VOLUME of the image on the service's volume. It returns none
// if the path leads through a link: the engine would follow that on the host.
func (l *layout) bind(ctx context.Context, n nested) ([]mount.Mount, error) {
	d, err := l.helper.descend(ctx, n.volume, n.sub)
	if err != nil || d.blocked {
		return nil, err
	}
	top := helperPath(n.volume)
	dirs := d.missing
	if len(dirs) == 0 && (d.empty || slices.Contains(l.snapshot().Seeding, n.volume)) {
		dirs = []string{path.Join(top, n.sub)}
	}
	for _, dir := range dirs {
		inImage := path.Join(strings.TrimSuffix(n.path, n.sub), strings.TrimPrefix(dir, top))
		if err := l.create(ctx, dir, inImage); err != nil {
			return nil, err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	v, err := l.m.engine.api.VolumeInspect(ctx, n.volume)
	if err != nil {
		return nil, err
	}
	source := path.Join(cmp.Or(v.Options["device"], v.Mountpoint), n.sub)
	return []mount.Mount{{Type: mount.TypeBind, Source: source, Target: n.path}}, nil
}

// checkImageVolumes refuses an image with a VOLUME that the assignment does not cover.
func (w *worker) checkImageVolumes(ctx context.Context, a *service.Assignment) error {
	if a.Covered == nil {
		return nil
	}
	img, err := w.m.engine.inspectImage(ctx, w.snapshot().ImageID)
	if errdefs.IsNotFound(err) {
		w.note(func(r *record) { r.ImageID = "" }) // the next try pulls it
	}
	if err != nil {
		return temporary{fmt.Errorf("cannot inspect the image: %w", err)}
	}
	if img.Config == nil {
		return nil
	}
	return a.Covered.Check(slices.Collect(maps.Keys(img.Config.Volumes)))
}
