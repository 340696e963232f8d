package imagelinks

import (
	"cmp"
	"path"
	"slices"
	"strings"
)

// MountPoints are the absolute targets of all mounts of a container.
type MountPoints struct {
	Movable []string
	// Fixed are the targets that the caller cannot change, such as the image's volumes.
	Fixed []string
}

// Moves maps a mount point to its new path.
type Moves map[string]string

// Apply returns the path at which to mount a target.
func (m Moves) Apply(target string) string { return cmp.Or(m[path.Clean(target)], target) }

// pathInfo is what an image has at a path.
type pathInfo struct {
	absent bool
	// resolved is the path itself, or the absolute path at which a symbolic link ends.
	resolved string
}

// plan moves all mount points that lie below a link, or none. It moves none if a fixed one lies below a link or two
// end at the same path, because the engine would then stack the mounts differently.
func plan(points MountPoints, stat func(name string) (pathInfo, error)) (Moves, error) {
	fixed := cleaned(points.Fixed)
	moves, mounted := Moves{}, map[string]bool{}
	for _, target := range inMountOrder(append(cleaned(points.Movable), fixed...)) {
		resolved, err := resolve(target, mounted, stat)
		if err != nil {
			return nil, err
		}
		if mounted[resolved] || resolved != target && slices.Contains(fixed, target) {
			return Moves{}, nil
		}
		mounted[resolved] = true
		if resolved != target {
			moves[target] = resolved
		}
	}
	return moves, nil
}

func cleaned(paths []string) (clean []string) {
	for _, name := range paths {
		clean = append(clean, path.Clean(name))
	}
	return clean
}

// inMountOrder sorts targets by depth, as the engine does, and removes duplicates.
func inMountOrder(targets []string) []string {
	slices.SortFunc(targets, func(a, b string) int {
		return cmp.Or(cmp.Compare(strings.Count(a, "/"), strings.Count(b, "/")), strings.Compare(a, b))
	})
	return slices.Compact(targets)
}

// resolve follows the links in a path until it leaves the image: at a missing element, or inside an earlier mount.
func resolve(target string, mounted map[string]bool, stat func(name string) (pathInfo, error)) (string, error) {
	resolved, rest := "/", strings.TrimPrefix(target, "/")
	for rest != "" && !insideMount(resolved, mounted) {
		var name string
		name, rest, _ = strings.Cut(rest, "/")
		info, err := stat(path.Join(resolved, name))
		if err != nil {
			return "", err
		}
		resolved = info.resolved
		if info.absent {
			break
		}
	}
	return path.Join(resolved, rest), nil
}

func insideMount(name string, mounted map[string]bool) bool {
	for ; name != "/"; name = path.Dir(name) {
		if mounted[name] {
			return true
		}
	}
	return false
}
