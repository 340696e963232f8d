package agent

import (
	"cmp"
	"context"
	"runtime"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/layerfetch"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// FetchLayers reads the registry with the attempt's own access, so it gets only what the builder could pull.
func (p *privateEngines) FetchLayers(ctx, checkout context.Context, a *wire.Assignment, login ci.RegistryLogin, say func(string)) error {
	name, err := p.manager.Reserve(engineKey(a), a.Attempt, nil) // the attempt has its engine already
	if err != nil {
		return err
	}
	socket, release, err := p.manager.Borrow(ctx, name)
	if err != nil {
		return err
	}
	defer release()
	path := string(a.Tenant) + "/" + a.Step.Build.Name
	return layerfetch.Fetch(ctx, layerfetch.Request{
		Engine: engineapi.AtSocket(socket), Repository: login.Registry + "/" + path, Auth: engineapi.Auth(login.Username, login.Password),
		Trust: a.Trust, Arch: cmp.Or(strings.TrimPrefix(a.Step.Build.Platform, "linux/"), runtime.GOARCH),
		Tags: func(ctx context.Context, after string) ([]string, error) {
			return p.endpoint.ForAttempt(a.Attempt).Tags(ctx, path, after)
		},
		Checkout: checkout, Say: say,
	})
}
