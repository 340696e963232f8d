package compose

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/slipway-ci/slipway/shared/onboarding/project"
)

// This file reports the data that the converted services would lose, or no longer share.

// storage identifies what a mount refers to: a path of the host, or a volume's name in Docker. It is empty for an anonymous volume.
func (c *converter) storage(v types.ServiceVolumeConfig) string {
	if v.Source == "" {
		return ""
	}
	volume := c.model.Volumes[v.Source]
	if strings.Contains(volume.DriverOpts["o"], "bind") {
		return path.Clean(filepath.ToSlash(volume.DriverOpts["device"]))
	}
	return path.Clean(filepath.ToSlash(cmp.Or(volume.Name, v.Source)))
}

// firstReport reports whether nothing was said yet about a storage, and records it.
func (c *converter) firstReport(storage string) bool {
	first := !slices.Contains(c.shared, storage)
	c.shared = append(c.shared, storage)
	return first
}

// checkSharing refuses a mount that becomes a volume if another service has it too.
func (c *converter) checkSharing(u *unit, v types.ServiceVolumeConfig) {
	storage := c.storage(v)
	if storage == "" {
		return
	}
	var users []string
	for _, other := range c.others(u) {
		if slices.ContainsFunc(other.Volumes, func(w types.ServiceVolumeConfig) bool { return c.storage(w) == storage }) {
			users = append(users, other.Name)
		}
	}
	const remedy = "and services cannot share a volume; copy the files into the image, or use a bucket"
	switch {
	case len(users) == 0:
		c.warnOfNesting(u, v)
	case u.task:
		c.refuse(u, "volumes", "%s: a task shares a volume only as the `before` command of %s, which must be the first to depend on it, "+
			"have no other task, and have the same image, variables, working_dir and mounts", v.Target, users[0])
	case !c.firstReport(storage):
	case len(users) == 1:
		c.refuse(u, "volumes", "%s: %s mounts it too, %s", v.Target, users[0], remedy)
	default:
		c.refuse(u, "volumes", "%s: %s mount it too, %s", v.Target, strings.Join(users, ", "), remedy)
	}
}

// warnOfNesting names the mounts inside and around one that becomes a volume. That is no refusal, because
// many projects only keep the separate files of their services below one directory.
func (c *converter) warnOfNesting(u *unit, v types.ServiceVolumeConfig) {
	own := c.storage(v)
	for _, other := range c.others(nil) {
		for _, w := range other.Volumes {
			theirs := c.storage(w)
			nested := within(own, theirs) || within(theirs, own)
			if theirs == "" || theirs == own || !nested {
				continue
			}
			samePlace := other == u && relative(own, theirs) == relative(v.Target, w.Target)
			databaseInSource := u.known.data != "" && other.context != "" && within(other.context, c.local(w.Source))
			if samePlace || databaseInSource {
				continue
			}
			if c.firstReport(min(own, theirs) + ":" + max(own, theirs)) {
				c.warn(u, "%s no longer shares files with %s of %s, although one directory is inside the other; "+
					"if both need them, use one service with one mount, or a bucket", v.Target, w.Target, other.Name)
			}
		}
	}
}

// warnOfSQLite names a service's SQLite database, unless a variable puts it on a volume.
func (c *converter) warnOfSQLite(u *unit) {
	var user string
	if u.project != nil {
		user = u.project.SQLiteUser()
	} else if slices.ContainsFunc(u.texts, project.OpensSQLite) {
		user = "a mounted file"
	}
	for _, name := range keys(u.env) {
		value := u.env[name]
		if !project.OpensSQLite(value) && !strings.HasPrefix(path.Ext(value), ".sqlite") && path.Ext(value) != ".db" {
			continue
		}
		onVolume := slices.ContainsFunc(u.out.Deploy.Volumes, func(mount string) bool {
			_, dir, _ := strings.Cut(mount, ":")
			return strings.Contains(value, dir+"/")
		})
		if onVolume {
			return
		}
		user = name
	}
	if user != "" {
		c.warn(u, project.SQLiteWarning, user)
	}
}
