package dockerproxy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/ci"
)

// engineError is an error response with the status that the client should receive, usually the engine's own.
type engineError struct {
	status  int
	message string
}

func (a *engineError) Error() string { return a.message }

// asEngineError also accepts the engine's own response.
func asEngineError(err error) (*engineError, bool) {
	response, ok := errors.AsType[*engineapi.Error](err)
	if ok {
		return &engineError{response.Status, response.Message}, true
	}
	return errors.AsType[*engineError](err)
}

// callEngine sends one of the proxy's own requests and decodes the response into out. Callers prefix path with the
// step's API version where it matters. asEngineError recognizes an error response.
func (p *Proxy) callEngine(ctx context.Context, method, path string, in, out any) error {
	return p.queryEngine(ctx, method, path, nil, in, out)
}

// queryEngine is callEngine with query parameters.
func (p *Proxy) queryEngine(ctx context.Context, method, path string, query url.Values, in, out any) error {
	err := p.engine.Call(ctx, engineapi.Request{Method: method, Path: path, Query: query, JSON: in}, out)
	return p.unlessAnswered(err)
}

// unlessAnswered marks an error as ci.Unavailable, unless it is the engine's response.
func (p *Proxy) unlessAnswered(err error) error {
	_, answered := asEngineError(err)
	if err == nil || answered {
		return err
	}
	unreachable, ok := errors.AsType[engineapi.UnreachableError](err)
	if ok {
		return ci.Errorf(ci.Unavailable, "slipway: cannot reach the Docker engine at %s: %w", p.address, unreachable.Cause)
	}
	return ci.Errorf(ci.Unavailable, "slipway: %w", err)
}

// readResponse reads and closes a response's body. It limits that of a private engine, which a tenant controls.
func (p *Proxy) readResponse(res *http.Response) ([]byte, error) {
	defer res.Body.Close()
	if p.cfg.Private == nil {
		return io.ReadAll(res.Body)
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, maxBody+1))
	if len(body) > maxBody {
		return nil, fmt.Errorf("the response has more than %d MiB", maxBody>>20)
	}
	return body, err
}

// owns reports whether this attempt created a service, secret or config. It returns false if the engine refuses to
// inspect the object, because the engine will refuse the step's request too.
func (p *Proxy) owns(ctx context.Context, path string) (bool, error) {
	var found struct {
		Spec struct{ Labels map[string]string }
	}
	err := p.callEngine(ctx, http.MethodGet, path, nil, &found)
	if _, ok := asEngineError(err); ok {
		return false, nil
	}
	for k, v := range p.cfg.Labels {
		if found.Spec.Labels[k] != v {
			return false, err
		}
	}
	return true, err
}

// createVolume creates a volume with the attempt's labels, unless it already exists.
func (p *Proxy) createVolume(ctx context.Context, version string, v volume) error {
	in := map[string]any{"Name": v.name, "Driver": v.driver, "Labels": p.cfg.Labels}
	return p.callEngine(ctx, http.MethodPost, version+"/volumes/create", in, &struct{}{})
}

// imageVolumes returns the directories that an image declares as volumes. It returns none for a missing image,
// because creating the container will fail anyway.
func (p *Proxy) imageVolumes(ctx context.Context, version, image string) (map[string]struct{}, error) {
	if image == "" {
		return nil, nil
	}
	var img struct {
		Config struct{ Volumes map[string]struct{} }
	}
	err := p.callEngine(ctx, http.MethodGet, version+"/images/"+image+"/json", nil, &img)
	if _, ok := asEngineError(err); ok {
		return nil, nil
	}
	return img.Config.Volumes, err
}

// inspect returns an image, whose ID is empty if the engine has none.
func (p *Proxy) inspect(ctx context.Context, ref string) (engineapi.Image, error) {
	image, err := p.engine.Inspect(ctx, ref)
	return image, p.unlessAnswered(err)
}

// imageID returns the ID of the named image, or "" if there is none.
func (p *Proxy) imageID(ctx context.Context, name string) (string, error) {
	image, err := p.inspect(ctx, name)
	return image.ID, err
}

// addInheritedMounts adds to used the mount points inherited through VolumesFrom (NAME[:MODE]), which take precedence
// over declared volumes. It ignores a missing container, because the engine will then refuse the create request.
func (p *Proxy) addInheritedMounts(ctx context.Context, version string, from []string, used targets) error {
	for _, f := range from {
		name, _, _ := strings.Cut(f, ":")
		var source struct {
			Mounts []struct{ Destination string }
		}
		err := p.callEngine(ctx, http.MethodGet, version+"/containers/"+name+"/json", nil, &source)
		if _, ok := asEngineError(err); err != nil && !ok {
			return err
		}
		for _, m := range source.Mounts {
			used.add(m.Destination)
		}
	}
	return nil
}
