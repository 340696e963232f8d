package imagemover

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/url"

	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/agent/builds/imagenames"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
)

// engine is a connection to the host's engine or a private one.
type engine struct {
	engineapi.Client
	release func()
}

// open connects to a record's engine. The caller must release it.
func (m *Mover) open(ctx context.Context, name string) (engine, error) {
	if name != "" && m.cfg.Private == nil {
		return engine{}, ci.Errorf(ci.NotFound, "the agent no longer has private engines")
	}
	if name != "" {
		socket, release, err := m.cfg.Private.Borrow(ctx, name)
		return engine{engineapi.AtSocket(socket), release}, err
	}
	opts := []client.Opt{client.FromEnv}
	if m.cfg.DockerHost != "" {
		opts = append(opts, client.WithHost(m.cfg.DockerHost))
	}
	api, err := client.NewClientWithOpts(opts...)
	if err != nil {
		return engine{}, err
	}
	return engine{engineapi.New(api.Dialer()), func() {}}, nil
}

// isNotFound is for the errors of engines, of their pool and of the cluster's registry.
func isNotFound(err error) bool {
	return engineapi.IsNotFound(err) || (err != nil && ci.KindOf(err) == ci.NotFound)
}

func authOf(login ci.RegistryLogin) string {
	auth, _ := registry.EncodeAuthConfig(registry.AuthConfig{Username: login.Username, Password: login.Password}) // strings always encode
	return auth
}

// push uploads a name. An empty platform means all of the image.
func (e engine) push(ctx context.Context, name, platform string, login ci.RegistryLogin) error {
	repository := runimage.Repository(name)
	query := url.Values{"tag": {name[len(repository)+1:]}}
	if platform != "" {
		query.Set("platform", engineapi.PlatformParameter(platform))
	}
	return e.Stream(ctx, engineapi.Request{Method: http.MethodPost, Path: "/images/" + repository + "/push", Query: query, Auth: authOf(login)})
}

func (e engine) load(ctx context.Context, archive io.Reader) error {
	return e.Stream(ctx, engineapi.Request{Method: http.MethodPost, Path: "/images/load", Query: url.Values{"quiet": {"1"}}, Body: archive})
}

// copyFrom loads an image of another engine under a name, which that engine has only meanwhile.
func (e engine) copyFrom(ctx context.Context, source engine, id, name string) error {
	err := source.Tag(ctx, id, name)
	if err != nil {
		return err
	}
	archive, err := source.Open(ctx, engineapi.Request{Method: http.MethodGet, Path: "/images/" + name + "/get"})
	if err == nil {
		err = errors.Join(e.load(ctx, archive), archive.Close())
	}
	return errors.Join(err, source.dropName(ctx, name))
}

// dropName removes a temporary name, also if ctx has ended.
func (e engine) dropName(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), untagTimeout)
	defer cancel()
	return e.Untag(ctx, name)
}

// keepHolds leaves a record exactly the holds of the given images.
func (e engine) keepHolds(ctx context.Context, r *imagenames.Record, held []imagenames.Held) error {
	wanted := map[string]string{}
	for _, h := range held {
		wanted[r.HoldName(h.Local)] = h.Local
	}
	listed, err := e.Images(ctx, "reference", r.HoldPrefix()+"*")
	for _, image := range listed {
		for _, name := range image.RepoTags {
			if r.IsHold(name) && wanted[name] == "" {
				err = errors.Join(err, e.Untag(ctx, name))
			}
			delete(wanted, name)
		}
	}
	for name, id := range wanted {
		err = errors.Join(err, e.Tag(ctx, id, name))
	}
	return err
}
