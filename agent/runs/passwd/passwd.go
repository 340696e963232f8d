// Package passwd resolves the user of a container from the container's own files, as the engine does.
package passwd

import (
	"archive/tar"
	"cmp"
	"context"
	"io"
	"path"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/client"
)

// maxUserFile is how much of an image's /etc/passwd or /etc/group is read.
const maxUserFile = 1 << 20

// Resolve returns a user's "UID:GID" and home directory, or user itself and "/" if the
// container has no entry for it. The container need not run.
func Resolve(ctx context.Context, api *client.Client, container, user string) (owner, home string, err error) {
	passwd, err := readFile(ctx, api, container, "/etc/passwd")
	groups := ""
	if err == nil && strings.Contains(user, ":") {
		groups, err = readFile(ctx, api, container, "/etc/group")
	}
	if err != nil {
		return "", "", err
	}
	owner, home = lookupUser(user, passwd, groups)
	return owner, home, nil
}

// readFile returns a file of a container, or "" if there is none.
func readFile(ctx context.Context, api *client.Client, name, file string) (string, error) {
	body, stat, err := api.CopyFromContainer(ctx, name, file)
	if err == nil && stat.LinkTarget != "" { // the engine has resolved all links
		_ = body.Close()
		body, _, err = api.CopyFromContainer(ctx, name, stat.LinkTarget)
	}
	if errdefs.IsNotFound(err) {
		return "", nil
	}
	if err != nil {
		return "", err
	}
	defer func() { _ = body.Close() }()
	in := tar.NewReader(body)
	if _, err := in.Next(); err != nil {
		return "", err
	}
	text, err := io.ReadAll(io.LimitReader(in, maxUserFile))
	return string(text), err
}

// lookupUser resolves an image's USER as the engine does. It returns "UID:GID" and the home
// directory, or user itself and "/" if passwd has no entry.
func lookupUser(user, passwd, groups string) (owner, home string) {
	name, group, _ := strings.Cut(user, ":")
	entry := lookup(passwd, cmp.Or(name, "0"), 6) // NAME:x:UID:GID:COMMENT:HOME
	if entry == nil {
		return user, "/"
	}
	gid := entry[3]
	if found := lookup(groups, group, 3); found != nil { // NAME:x:GID
		gid = found[2]
	} else if _, err := strconv.Atoi(group); err == nil {
		gid = group
	}
	return entry[2] + ":" + gid, path.Join("/", entry[5])
}

// lookup returns the fields of the first line with the given name or id.
func lookup(file, key string, fields int) []string {
	for line := range strings.Lines(file) {
		if f := strings.Split(strings.TrimSpace(line), ":"); key != "" && len(f) >= fields && (f[0] == key || f[2] == key) {
			return f
		}
	}
	return nil
}
