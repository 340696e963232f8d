package docker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/distribution/reference"
	"github.com/docker/docker/api/types/registry"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The engine knows an image of the cluster's registry as ENDPOINT/TENANT/NAME@DIGEST, where ENDPOINT
// is the agent's loopback address. Tags are never resolved on the host: their meaning depends
// on the run's trust level, and a fork has other images under the same names.

// clusterName returns the canonical name of an image of the cluster's registry, which the spec may
// also name by the loopback endpoint. It reports false for any other image.
func clusterName(s runtime.Spec, name string) (string, bool) {
	if s.Registry != nil {
		if rest, ok := strings.CutPrefix(name, s.Registry.Login().Registry+"/"); ok {
			return ci.RegistryHost + "/" + rest, true
		}
	}
	_, _, ok := ci.ClusterImage(name)
	return name, ok
}

// resolveCluster is resolve for an image of the cluster's registry. It needs no coordinator if the
// image is present, is named by digest, and the registry has given it to the tenant before.
func (r *Runtime) resolveCluster(ctx context.Context, s runtime.Spec, name string) (localImage, error) {
	named, err := reference.ParseDockerRef(name)
	if err != nil {
		return localImage{}, pullProblem(ci.Errorf(ci.Invalid, "cannot use the image name %q: %w", name, err))
	}
	if s.Registry == nil {
		return localImage{}, noEndpoint(name)
	}
	endpoint := s.Registry.Login()
	repository := reference.Path(named)
	local := func(digest string) string { return endpoint.Registry + "/" + repository + "@" + digest }
	proof := func(digest string) string { return "cluster " + string(s.Tenant) + " " + repository + "@" + digest }
	var digest string
	if pinned, ok := named.(reference.Digested); ok {
		digest = pinned.Digest().String()
		f, err := r.inspect(ctx, local(digest))
		if err == nil && !s.Fork && s.Pull != ci.PullAlways && slices.Contains(r.ledger.record(f.id).PulledBy, proof(digest)) {
			f.digest = named.String()
			return f, nil
		}
	} else if tagged, ok := named.(reference.Tagged); ok {
		digest = tagged.Tag()
	}
	digest, err = clusterDigest(ctx, s, named, digest)
	if err != nil {
		return localImage{}, err
	}
	s.Image, s.Registries = local(digest), []ci.RegistryLogin{endpoint}
	f, err := r.inspect(ctx, s.Image)
	if errdefs.IsNotFound(err) && s.Pull != ci.PullNever {
		if _, err := r.pull(ctx, s, pullStall); err != nil {
			return localImage{}, err
		}
		f, err = r.inspect(ctx, s.Image)
	}
	if errdefs.IsNotFound(err) {
		err = pullProblem(ci.Errorf(ci.NotFound, "cannot find image %s on this host; if the step has `pull: never`, remove that", name))
	}
	if err != nil {
		return localImage{}, err
	}
	if !s.Fork {
		r.ledger.notePull(f.id, proof(digest))
	}
	// Disk clean-up may delete what the registry can replace, unless the operator has a name for it.
	f.digest, f.pulled = named.Name()+"@"+digest, onlyBelow(f.names, endpoint.Registry+"/")
	return f, nil
}

// clusterDigest asks the cluster's registry for a tag or a digest of an image's repository.
func clusterDigest(ctx context.Context, s runtime.Spec, named reference.Named, version string) (string, error) {
	if s.Registry == nil {
		return "", noEndpoint(named.String())
	}
	digest, err := s.Registry.Resolve(ctx, reference.Path(named), version)
	if err != nil {
		return "", pullProblem(fmt.Errorf("cannot pull image %s: %w", named, err))
	}
	return digest, nil
}

func noEndpoint(image string) error {
	return pullProblem(ci.Errorf(ci.Unsupported,
		"cannot pull image %s: this host's Docker engine cannot reach the agent's registry endpoint on loopback", image))
}

// ofOtherTenant reports whether an image is on the host only as a cluster image of other tenants.
func ofOtherTenant(s runtime.Spec, img localImage) bool {
	if s.Registry == nil {
		return false
	}
	endpoint := s.Registry.Login().Registry + "/"
	own := func(name string) bool { return strings.HasPrefix(name, endpoint+string(s.Tenant)+"/") }
	return onlyBelow(img.names, endpoint) && !slices.ContainsFunc(img.names, own)
}

func onlyBelow(names []string, prefix string) bool {
	return len(names) > 0 && !slices.ContainsFunc(names, func(name string) bool { return !strings.HasPrefix(name, prefix) })
}

// CheckLogin has the engine log in to a registry, which shows that the engine can reach it.
func (r *Runtime) CheckLogin(ctx context.Context, l ci.RegistryLogin) error {
	_, err := r.api().RegistryLogin(ctx, registry.AuthConfig{ServerAddress: l.Registry, Username: l.Username, Password: l.Password})
	return err
}
