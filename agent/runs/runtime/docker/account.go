package docker

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/docker/docker/api/types/container"
	"github.com/docker/docker/api/types/network"

	"github.com/slipway-ci/slipway/agent/runs/passwd"
	"github.com/slipway-ci/slipway/agent/runs/probecache"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
)

// account is what an image's files say about its user.
type account struct {
	owner string // as an image's USER, numeric if the image defines the name
	home  string
	// parents are the directories above the step's caches that the image lacks.
	parents []string
}

// storedAccount is an account among the results of probes.
type storedAccount struct {
	Owner, Home string
	Parents     []string
}

// account resolves the image's user. It reads the image only if the user is a name or the step
// has a cache that depends on the user, and then only once.
func (r *Runtime) account(ctx context.Context, s runtime.Spec, img localImage) (account, error) {
	a := account{owner: img.user, home: cmp.Or(homeIn(s.Env), img.home)}
	uid, _, numeric := parseUser(img.user)
	var caches []string
	inHome := false
	for _, m := range slices.Concat(s.Mounts, s.Replaced) {
		inHome = inHome || strings.HasPrefix(m.Target, runtime.HomePrefix)
		inWorkspace := slices.ContainsFunc(s.Writable, func(dir string) bool { return strings.HasPrefix(m.Target, dir+"/") })
		if slices.Contains(s.Shared, m.Source) && !inWorkspace {
			caches = append(caches, m.Target)
		}
	}
	if numeric && !inHome && (uid == 0 || len(caches) == 0) {
		return a, nil
	}
	key := append(probecache.Key{"account", img.id, img.user, a.home}, caches...)
	var known storedAccount
	if r.probes.Load(key, &known) {
		return account{owner: known.Owner, home: known.Home, parents: known.Parents}, nil
	}
	ctx, cancel := r.withRequestTimeout(ctx)
	defer cancel()
	if err := r.withFiles(ctx, img.id, func(name string) error { return r.readAccount(ctx, name, &a, caches) }); err != nil {
		return a, infra(err, "look up the user of image %s", s.Image)
	}
	r.probes.Store(key, storedAccount{Owner: a.owner, Home: a.home, Parents: a.parents})
	return a, nil
}

// withFiles calls read with a container of the image that is never started. The engine has no
// other way to read an image's files.
func (r *Runtime) withFiles(ctx context.Context, image string, read func(name string) error) error {
	// Sweep treats it as a sandbox, and so removes one that a crashed agent left.
	name := sandboxPrefix + strings.ToLower(rand.Text())
	r.pool.mu.Lock()
	r.pool.tracked[name] = &sandbox{}
	r.pool.mu.Unlock()
	defer r.untrackSandbox(name)
	cfg := &container.Config{
		Image: image, Entrypoint: []string{"/never-started"},
		Labels: map[string]string{LabelCluster: r.cfg.Cluster, LabelAgent: string(r.cfg.Agent), LabelSandbox: name},
	}
	_, err := r.api().ContainerCreate(ctx, cfg, &container.HostConfig{NetworkMode: network.NetworkNone}, nil, nil, name)
	if err == nil {
		err = read(name)
	}
	short, cancel := context.WithTimeout(context.WithoutCancel(ctx), helperCleanupTimeout)
	defer cancel()
	_ = r.removeContainer(short, name) // Sweep tries again
	return err
}

func (r *Runtime) readAccount(ctx context.Context, name string, a *account, caches []string) error {
	owner, home, err := passwd.Resolve(ctx, r.api(), name, a.owner)
	if err != nil {
		return err
	}
	if a.owner = owner; !path.IsAbs(a.home) {
		a.home = home
	}
	if uid, _, numeric := parseUser(owner); uid == 0 || !numeric {
		return nil
	}
	for _, target := range caches {
		for dir := path.Dir(a.expand(target)); dir != "/" && !slices.Contains(a.parents, dir); dir = path.Dir(dir) {
			if _, err := r.api().ContainerStatPath(ctx, name, dir); err == nil {
				break
			} else if !errdefs.IsNotFound(err) {
				return err
			}
			a.parents = append(a.parents, dir)
		}
	}
	slices.Sort(a.parents)
	return nil
}

func homeIn(env []string) (home string) {
	for _, variable := range env {
		if value, ok := strings.CutPrefix(variable, "HOME="); ok {
			home = value
		}
	}
	return home
}

func (a account) expand(target string) string {
	if rest, ok := strings.CutPrefix(target, runtime.HomePrefix); ok {
		return path.Join(a.home, rest)
	}
	return path.Clean(target)
}

// mounts returns a copy of mounts with the home directory filled in.
func (a account) mounts(mounts []runtime.Mount) []runtime.Mount {
	mounts = slices.Clone(mounts)
	for i := range mounts {
		mounts[i].Target = a.expand(mounts[i].Target)
	}
	return mounts
}

// createCacheParents creates the directories above the caches for the image's user. The engine would
// create them for root, and a cache at ~/.cache/go-build would make ~/.cache unwritable.
func (r *Runtime) createCacheParents(ctx context.Context, s runtime.Spec, id string, a account) {
	if len(a.parents) == 0 {
		return
	}
	uid, gid, _ := parseUser(a.owner)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	var err error
	for _, dir := range a.parents {
		// A directory in another mount belongs to the host, and keeps its owner and mode.
		if !slices.ContainsFunc(s.Mounts, func(m runtime.Mount) bool { return strings.HasPrefix(dir+"/", m.Target+"/") }) {
			h := &tar.Header{Typeflag: tar.TypeDir, Name: dir[1:] + "/", Mode: 0o755, Uid: uid, Gid: max(gid, 0), ModTime: time.Now()}
			err = errors.Join(err, w.WriteHeader(h))
		}
	}
	if err = errors.Join(err, w.Close()); err == nil {
		err = r.api().CopyToContainer(ctx, id, "/", &archive, container.CopyToContainerOptions{})
	}
	if err != nil && s.Say != nil {
		s.Say(fmt.Sprintf("warning: %s will belong to root: %v", strings.Join(a.parents, ", "), err))
	}
}

// unknownAccount reports whether the engine has refused to start a container because its image lacks its user or group.
func unknownAccount(err error) bool {
	return strings.Contains(err.Error(), "unable to find user") || strings.Contains(err.Error(), "unable to find group")
}
