package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

// answered is what the engine itself said to a request of ours.
type answered struct {
	status  int
	message string
}

func (a *answered) Error() string { return a.message }

func asAnswered(err error) (*answered, bool) {
	var a *answered
	return a, errors.As(err, &a)
}

// ask makes a request of our own, in the API version that the step speaks, and
// decodes the answer into out. What the engine refuses is an *answered.
func (p *Proxy) ask(ctx context.Context, method, path string, in, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	u := url.URL{Scheme: "http", Host: "docker", Path: path}
	req, err := http.NewRequestWithContext(ctx, method, u.String(), nil)
	if err != nil {
		return err
	}
	if in != nil {
		req.Body, req.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := p.engine.RoundTrip(req)
	if err != nil {
		return ci.Errorf(ci.Unavailable, "slipway: cannot reach the Docker engine at %s: %w", p.address, err)
	}
	defer resp.Body.Close()
	answer, err := io.ReadAll(io.LimitReader(resp.Body, maxBody))
	if err != nil {
		return ci.Errorf(ci.Unavailable, "slipway: cannot read the response of the Docker engine at %s: %w", p.address, err)
	}
	if resp.StatusCode/100 == 2 {
		if err := json.Unmarshal(answer, out); err != nil {
			return ci.Errorf(ci.Unavailable, "slipway: cannot read the response of the Docker engine at %s: %w", p.address, err)
		}
		return nil
	}
	var said struct{ Message string }
	if json.Unmarshal(answer, &said) != nil || said.Message == "" {
		said.Message = string(answer)
	}
	return &answered{resp.StatusCode, said.Message}
}

// owns tells whether this attempt made a service, secret or config. What the engine does not
// show is nobody's: it refuses the step, too.
func (p *Proxy) owns(ctx context.Context, path string) (bool, error) {
	var found struct {
		Spec struct{ Labels map[string]string }
	}
	err := p.ask(ctx, http.MethodGet, path, nil, &found)
	if _, ok := asAnswered(err); ok {
		return false, nil
	}
	for k, v := range p.cfg.Labels {
		if found.Spec.Labels[k] != v {
			return false, err
		}
	}
	return true, err
}

// createVolume makes a volume with our labels, unless there is one of that name.
func (p *Proxy) createVolume(ctx context.Context, version string, v volume) error {
	in := map[string]any{"Name": v.name, "Driver": v.driver, "Labels": p.cfg.Labels}
	return p.ask(ctx, http.MethodPost, version+"/volumes/create", in, &struct{}{})
}

// imageVolumes returns the folders that an image wants volumes for; none for an
// image that is not there, since no container is created of it.
func (p *Proxy) imageVolumes(ctx context.Context, version, image string) (map[string]struct{}, error) {
	if image == "" {
		return nil, nil
	}
	var img struct {
		Config struct{ Volumes map[string]struct{} }
	}
	err := p.ask(ctx, http.MethodGet, version+"/images/"+image+"/json", nil, &img)
	if _, ok := asAnswered(err); ok {
		return nil, nil
	}
	return img.Config.Volumes, err
}

// imageID is the id of the image that has a name, empty where none has.
func (p *Proxy) imageID(ctx context.Context, name string) (string, error) {
	var img struct{ ID string }
	err := p.ask(ctx, http.MethodGet, "/images/"+name+"/json", nil, &img)
	if a, ok := asAnswered(err); ok && a.status == http.StatusNotFound {
		return "", nil
	}
	return img.ID, err
}

// lentMounts notes where a container gets the mounts of others (NAME[:MODE]): these come before
// the volumes that it declares. One that is not there keeps it from being created.
func (p *Proxy) lentMounts(ctx context.Context, version string, from []string, used targets) error {
	for _, f := range from {
		name, _, _ := strings.Cut(f, ":")
		var lender struct {
			Mounts []struct{ Destination string }
		}
		err := p.ask(ctx, http.MethodGet, version+"/containers/"+name+"/json", nil, &lender)
		if _, ok := asAnswered(err); err != nil && !ok {
			return err
		}
		for _, m := range lender.Mounts {
			used.add(m.Destination)
		}
	}
	return nil
}
