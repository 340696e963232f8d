package builder

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	imagetypes "github.com/docker/docker/api/types/image"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
)

// answerTimeout bounds the wait for a manifest. The engine would wait indefinitely for a registry that accepts
// a request and never answers. It leaves the engine time to give up on a mirror and ask the registry itself.
const answerTimeout = 45 * time.Second

var errNoAnswer = fmt.Errorf("timeout: the registry has not answered within %s", answerTimeout)

// pull fetches a tag or a digest and returns the digest. It calls downloading once if the engine lacks a layer.
func (e *engine) pull(ctx context.Context, repository, version, auth string, downloading func()) (digest string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(answerTimeout, func() { cancel(errNoAnswer) })
	defer timeout.Stop()
	downloading = sync.OnceFunc(downloading)
	name := repository + ":" + version
	if strings.Contains(version, ":") {
		name = repository + "@" + version
	}
	body, err := e.api.ImagePull(ctx, name, imagetypes.PullOptions{RegistryAuth: auth})
	if err != nil {
		return "", e.attribute(ctx, err)
	}
	err = dockerclient.ReadProgress(body, func(m dockerclient.Message) {
		timeout.Stop()
		if m.Status == "Pulling fs layer" {
			downloading()
		}
		if strings.HasPrefix(m.Status, "Digest: ") {
			digest = strings.TrimPrefix(m.Status, "Digest: ")
		}
	})
	if err == nil && digest == "" {
		return "", errors.New("the engine reported no digest")
	}
	return digest, e.attribute(ctx, err)
}

// remoteDigest asks a registry for the digest of a name, and changes nothing on the engine.
func (e *engine) remoteDigest(ctx context.Context, name, auth string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, errNoAnswer)
	defer cancel()
	remote, err := e.api.DistributionInspect(ctx, name, auth)
	return remote.Descriptor.Digest.String(), e.attribute(ctx, err)
}

// attribute returns errEngineLost only if the engine itself is at fault. The engine passes on a registry's
// status 503, with which the agent also reports a lost engine.
func (e *engine) attribute(ctx context.Context, err error) error {
	err = engineError(err)
	if !errors.Is(err, errEngineLost) {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	_, pingErr := ping(ctx, e.api)
	if pingErr != nil {
		return err
	}
	return errors.New("service unavailable" + strings.TrimPrefix(err.Error(), errEngineLost.Error()))
}
