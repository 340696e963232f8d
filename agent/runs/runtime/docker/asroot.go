package docker

import (
	"context"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/mount"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Delete removes a host directory as root, through a helper container. Steps leave files that a
// non-root agent cannot delete.
func (r *Runtime) Delete(ctx context.Context, path string) error {
	return r.asRoot(ctx, "delete "+path, []string{stepinit.DeleteVerb, "/in/" + filepath.Base(path)}, bind(filepath.Dir(path), "/in"))
}

// Give recursively changes the owner of host directories to the agent's user, through a helper
// container. Steps leave files that a non-root agent cannot read.
func (r *Runtime) Give(ctx context.Context, dirs ...string) error {
	var mounts []mount.Mount
	for i, dir := range dirs {
		mounts = append(mounts, bind(dir, "/in/"+strconv.Itoa(i)))
	}
	return r.asRoot(ctx, "take over "+strings.Join(dirs, " and "), []string{stepinit.GiveVerb, "/in"}, mounts...)
}

// chownAsRoot recursively changes the owner of a host directory, through a helper container.
func (r *Runtime) chownAsRoot(ctx context.Context, dir string, uid, gid int) error {
	args := []string{stepinit.OwnVerb, "/in", strconv.Itoa(uid), strconv.Itoa(gid)}
	return r.asRoot(ctx, "change the owner of "+dir, args, bind(dir, "/in/0"))
}

func bind(source, target string) mount.Mount {
	// Exclude submounts: what a step has mounted below source does not belong to the step.
	return mount.Mount{Type: mount.TypeBind, Source: source, Target: target, BindOptions: &mount.BindOptions{NonRecursive: true}}
}

// asRoot runs slipway-init with args as root, in a container that sees only mounts. what describes
// the action in errors.
func (r *Runtime) asRoot(ctx context.Context, what string, args []string, mounts ...mount.Mount) error {
	code, lastLine, err := r.runHelper(ctx, what, args, &container.Config{User: "0:0", NetworkDisabled: true}, &container.HostConfig{
		UsernsMode:  "host", // root of a remapped user namespace is unprivileged on the host
		NetworkMode: network.NetworkNone, Mounts: mounts,
	})
	if err == nil && code != 0 {
		err = infra(ci.Errorf(ci.Internal, "%s", lastLine), "%s as root", what)
	}
	return err
}
