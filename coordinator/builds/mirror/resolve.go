package mirror

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/distribution/reference"
	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/failpoint"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Resolve returns the digest that a new host would get for an image, with a step's own logins. Like a host, it asks
// the mirror's origin first. It never uses a stale tag. A tenant may read its errors.
func (m *Mirror) Resolve(ctx context.Context, image string, logins []ci.RegistryLogin) (string, error) {
	of, err := manifestOf(image)
	if err != nil {
		return "", err
	}
	auth := authn.Anonymous
	i := slices.IndexFunc(logins, func(l ci.RegistryLogin) bool { return l.Registry == of.Registry })
	if i >= 0 {
		auth = &authn.Basic{Username: logins[i].Username, Password: logins[i].Password}
	}
	from, err := m.source(of.Registry)
	if err == nil {
		d, err := m.confirm(ctx, from, of)
		if err == nil {
			return d.Digest, nil
		}
		if auth == authn.Anonymous {
			return "", errors.New(summary(of.Registry, err))
		}
	}
	return m.resolveDirectly(ctx, of, auth)
}

// resolveDirectly asks the host in the image's name, which is the only one that may receive a tenant's login.
// That host must have a public address unless an administrator has listed it.
func (m *Mirror) resolveDirectly(ctx context.Context, of object, auth authn.Authenticator) (string, error) {
	o := m.newOrigin(state.MirroredRegistry{Name: of.Registry}, m.publicTransport())
	defer o.transport.CloseIdleConnections()
	r, listed := m.cfg.Settings().Registry(of.Registry)
	if listed && strings.HasSuffix(r.Endpoint(), "://"+o.host) {
		o = m.originOf(r)
	}
	ctx, cancel := context.WithTimeout(ctx, failpoint.Timeout(checkTimeout))
	defer cancel()
	d, err := o.describe(ctx, of, auth)
	switch {
	case err == nil:
		return d.Digest, nil
	case !listed && isOutage(err) && statusOf(err) == 0:
		// The text is the same for a private address and for a name that does not exist.
		return "", fmt.Errorf("%s at a public address; an administrator can allow another with `slipway image mirror add`", summary(of.Registry, err))
	}
	return "", errors.New(summary(of.Registry, err))
}

func manifestOf(image string) (object, error) {
	named, err := reference.ParseDockerRef(image)
	if err != nil {
		return object{}, ci.Errorf(ci.Invalid, "cannot use the image name: %w", err)
	}
	// The name ends with either a tag or a digest.
	version := named.String()[len(named.Name())+1:]
	return object{Registry: reference.Domain(named), Repository: reference.Path(named), Kind: manifests, Version: version}, nil
}
