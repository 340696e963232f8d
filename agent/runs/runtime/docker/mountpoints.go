package docker

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
)

const (
	// linksTarget is the agent's read-only directory in a container. Its files are links into filesTarget.
	linksTarget = "/.slipway"
	filesTarget = "/.slipway-files"
)

// unnestFiles moves the mounts of single files out of linksTarget, and leaves links. With a file mounted inside a
// read-only mount, Docker 29.5.1 to 29.8.1 and Debian's patched 26.1 refuse every copy to or from the container:
// https://github.com/moby/moby/pull/53716.
func unnestFiles(mounts []mount.Mount) error {
	parent := slices.IndexFunc(mounts, func(m mount.Mount) bool { return m.Target == linksTarget && m.ReadOnly })
	if parent < 0 {
		return nil
	}
	for i, m := range mounts {
		if path.Dir(m.Target) != linksTarget {
			continue
		}
		source, err := os.Stat(m.Source)
		if err != nil {
			return err
		}
		if source.IsDir() {
			continue
		}
		link := filepath.Join(mounts[parent].Source, path.Base(m.Target))
		err = os.Symlink(path.Join(filesTarget, path.Base(m.Target)), link)
		if err != nil && !errors.Is(err, os.ErrExist) {
			return fmt.Errorf("cannot create the link %s: %w", m.Target, err)
		}
		moved, err := os.Readlink(link)
		if err == nil { // otherwise an older version has prepared the attempt, and this is its mount point
			mounts[i].Target = moved
		}
	}
	return nil
}

// visiblePath returns the path at which a step uses a mount.
func visiblePath(target string) string {
	if path.Dir(target) == filesTarget {
		return path.Join(linksTarget, path.Base(target))
	}
	return target
}

func findMount(mounts []container.MountPoint, target string) *container.MountPoint {
	for i := range mounts {
		if visiblePath(mounts[i].Destination) == target {
			return &mounts[i]
		}
	}
	return nil
}

// createReadOnlyMountPoints creates the mount points inside read-only mounts, where the engine
// cannot create them. It may change the targets of files; see unnestFiles.
func createReadOnlyMountPoints(mounts []mount.Mount) error {
	if err := unnestFiles(mounts); err != nil {
		return err
	}
	for _, parent := range mounts {
		for _, m := range mounts {
			name, ok := strings.CutPrefix(m.Target, parent.Target+"/")
			if !ok || !parent.ReadOnly {
				continue
			}
			source, err := os.Stat(m.Source)
			if err != nil {
				return err
			}
			point := filepath.Join(parent.Source, name)
			if source.IsDir() {
				err = os.MkdirAll(point, 0o755)
			} else if f, failed := os.OpenFile(point, os.O_CREATE, 0o644); failed == nil {
				err = f.Close()
			} else {
				err = failed
			}
			if err != nil {
				return fmt.Errorf("cannot create the mount point for %s: %w", m.Target, err)
			}
		}
	}
	return nil
}

// CanAlias implements runtime.Runtime. An alias is one more mount of the container.
func (*Runtime) CanAlias() bool { return true }
