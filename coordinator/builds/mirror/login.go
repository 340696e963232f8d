package mirror

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"

	"github.com/slipway-ci/slipway/shared/base/failpoint"
)

// loginTimeout bounds a confirmation with the cluster's login. With checkTimeout, it is below the time that an agent waits.
const loginTimeout = 5 * time.Second

// confirm returns no error if the origin offers an object to anonymous clients now.
//
// Registries limit the requests for manifests, but not those for blobs. At that limit, the cluster's login reads the manifest
// from a repository that was public, and an anonymous request for the image's configuration shows that it still is. If the origin
// does not answer that request, confirm returns the error together with what the login has seen, which may be private.
func (m *Mirror) confirm(ctx context.Context, from source, of object) (descriptor, error) {
	d, anonymousErr := from.check(ctx, of, authn.Anonymous)
	if statusOf(anonymousErr) != http.StatusTooManyRequests || of.Kind != manifests || from.settings.Password == nil {
		return d, anonymousErr
	}
	ctx, cancel := context.WithTimeout(ctx, failpoint.Timeout(loginTimeout))
	defer cancel()
	proofs, err := m.cfg.Bucket.List(ctx, m.proofDir(from.endpoint, of.Repository), "")
	if err != nil || len(proofs) == 0 {
		return descriptor{}, anonymousErr
	}
	login, err := m.login(ctx, from)
	if err == nil {
		d, err = from.check(ctx, of, login)
	}
	if err != nil {
		m.report(ctx, from, fmt.Errorf("%w, and the login of %s did not help: %w", anonymousErr, from.settings.Username, err))
		return descriptor{}, anonymousErr
	}
	config, err := m.configOf(ctx, from.content(of, d))
	if err != nil {
		return d, anonymousErr
	}
	_, err = from.check(ctx, config.object, authn.Anonymous)
	return d, err
}

func (m *Mirror) login(ctx context.Context, from source) (authn.Authenticator, error) {
	password, err := m.cfg.Open(ctx, "", from.settings.PasswordPurpose(), *from.settings.Password)
	if err != nil {
		return nil, err
	}
	return &authn.Basic{Username: from.settings.Username, Password: string(password)}, nil
}
