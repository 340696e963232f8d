package builder

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"
)

// answerTimeout bounds the wait for a manifest. The engine would wait indefinitely for a registry that accepts
// a request and never answers. It leaves the engine time to give up on a mirror and ask the registry itself.
const answerTimeout = 45 * time.Second

var errNoAnswer = fmt.Errorf("timeout: the registry has not answered within %s", answerTimeout)

// pull fetches a tag or a digest and returns the digest. It calls downloading once if the engine lacks a layer.
func (e *engine) pull(ctx context.Context, repository, version string, auth http.Header, downloading func()) (digest string, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	timeout := time.AfterFunc(answerTimeout, func() { cancel(errNoAnswer) })
	defer timeout.Stop()
	downloading = sync.OnceFunc(downloading)
	query := url.Values{"fromImage": {repository}, "tag": {version}}
	err = e.stream(e.request(ctx, http.MethodPost, "/images/create", query, auth), func(m message) {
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
func (e *engine) remoteDigest(ctx context.Context, name string, auth http.Header) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, answerTimeout, errNoAnswer)
	defer cancel()
	var remote struct{ Descriptor struct{ Digest string } }
	err := e.get(e.request(ctx, http.MethodGet, "/distribution/"+name+"/json", nil, auth), &remote)
	return remote.Descriptor.Digest, e.attribute(ctx, err)
}

// attribute returns errEngineLost only if the engine itself is at fault. The engine passes on a registry's
// status 503, with which the agent also reports a lost engine.
func (e *engine) attribute(ctx context.Context, err error) error {
	if !errors.Is(err, errEngineLost) {
		return err
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	_, pingErr := e.ping(ctx)
	if pingErr != nil {
		return err
	}
	return errors.New("service unavailable" + strings.TrimPrefix(err.Error(), errEngineLost.Error()))
}
