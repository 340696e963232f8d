package dockerproxy

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/internal/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/service"
)

// The containers, networks and volumes of hosted services are hidden from steps, so that
// `docker rm -f $(docker ps -aq)` or `docker system prune` in a build does not reach them.

var (
	listPath   = regexp.MustCompile(`^(/v[0-9.]+)?/(containers/json|networks/?|volumes/?)$`)
	prunePath  = regexp.MustCompile(`^(/v[0-9.]+)?/(containers|networks|volumes)/prune$`)
	objectPath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers|networks|volumes)/+([^/]+)`)
	hexID      = lazyregexp.New(`^[0-9a-f]{4,64}$`)
	hostedName = lazyregexp.New(`"(container:)?/?` + service.DockerPrefix)

	errHosted = &engineError{http.StatusForbidden, "slipway: steps cannot use the containers, networks and volumes of hosted services (" + service.DockerPrefix + "*)"}
)

// guardHosted refuses a request about a hosted object, and keeps a prune away from them.
func (p *Proxy) guardHosted(r *http.Request) error {
	if m := prunePath.FindStringSubmatch(r.URL.Path); m != nil && r.Method == http.MethodPost {
		return p.spareHosted(r, m[1], m[2])
	}
	m := objectPath.FindStringSubmatch(r.URL.Path)
	switch {
	case m == nil:
		return nil
	case strings.HasPrefix(m[3], service.DockerPrefix):
		return errHosted
	case m[2] == "volumes" || !hexID.MatchString(m[3]):
		return nil
	}
	if _, known := p.unhosted.Load(m[3]); known {
		return nil
	}
	path := m[1] + "/" + m[2] + "/" + m[3]
	if m[2] == "containers" {
		path += "/json"
	}
	var object named
	if p.callEngine(r.Context(), http.MethodGet, path, nil, &object) == nil {
		if object.hosted() {
			return errHosted
		}
		p.unhosted.Store(m[3], true)
	}
	return nil // otherwise the engine explains the problem in its answer to the request itself
}

// named is the part of a container, network or volume that has its names.
type named struct {
	Name  string
	Names []string
}

func (n named) hosted() bool {
	return slices.ContainsFunc(append(n.Names, n.Name), func(name string) bool {
		return strings.HasPrefix(strings.TrimPrefix(name, "/"), service.DockerPrefix)
	})
}

// spareHosted adds a filter to a prune request.
func (p *Proxy) spareHosted(r *http.Request, version, noun string) error {
	query := r.URL.Query()
	filters := map[string]json.RawMessage{}
	if text := query.Get("filters"); text != "" && json.Unmarshal([]byte(text), &filters) != nil {
		return nil // the engine refuses it
	}
	if filters["label!"] != nil {
		// The engine spares only what matches all label! filters, so a second one cannot be added.
		found, err := p.anyHosted(r.Context(), version, noun)
		if found {
			return &engineError{http.StatusForbidden, "slipway: a prune with a label!= filter is not allowed on a host that runs services"}
		}
		return err
	}
	// The engine accepts lists or sets as values, but not a mixture.
	ours := `{"` + service.DockerLabel + `":true}`
	for _, value := range filters {
		if bytes.HasPrefix(value, []byte("[")) {
			ours = `["` + service.DockerLabel + `"]`
		}
	}
	all := map[string]json.RawMessage{"label!": json.RawMessage(ours)}
	maps.Copy(all, filters)
	text, err := json.Marshal(all)
	query.Set("filters", string(text))
	r.URL.RawQuery = query.Encode()
	return err
}

func (p *Proxy) anyHosted(ctx context.Context, version, noun string) (bool, error) {
	u := url.URL{Scheme: "http", Host: "docker", Path: version + "/" + noun}
	if noun == "containers" {
		u.Path += "/json"
	}
	u.RawQuery = url.Values{"all": {"1"}, "filters": {`{"label":["` + service.DockerLabel + `"]}`}}.Encode()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return false, err
	}
	res, err := p.engine.RoundTrip(req)
	if err != nil {
		return false, err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	return hostedName.Match(body), err
}

// hideHosted removes hosted objects from a list.
func hideHosted(res *http.Response) error {
	if res.StatusCode != http.StatusOK || res.Request.Method != http.MethodGet || !listPath.MatchString(res.Request.URL.Path) {
		return nil
	}
	body, err := io.ReadAll(res.Body)
	if _ = res.Body.Close(); err != nil {
		return err
	}
	if hostedName.Match(body) {
		var volumes map[string]json.RawMessage // they alone are wrapped in an object
		if json.Unmarshal(body, &volumes) != nil {
			body, err = withoutHosted(body)
		} else if volumes["Volumes"], err = withoutHosted(volumes["Volumes"]); err == nil {
			body, err = json.Marshal(volumes)
		}
		res.ContentLength = int64(len(body))
		res.Header.Set("Content-Length", strconv.Itoa(len(body)))
	}
	res.Body = io.NopCloser(bytes.NewReader(body))
	return err
}

func withoutHosted(list []byte) ([]byte, error) {
	var objects []json.RawMessage
	if err := json.Unmarshal(list, &objects); err != nil {
		return nil, err
	}
	return json.Marshal(slices.DeleteFunc(objects, func(raw json.RawMessage) bool {
		var object named
		return json.Unmarshal(raw, &object) == nil && object.hosted()
	}))
}

// refersToHosted reports whether a create request mounts, joins or claims a hosted object.
func refersToHosted(r *http.Request, body []byte) bool {
	var create struct{ Name, HostConfig, NetworkingConfig json.RawMessage }
	_ = json.Unmarshal(body, &create) // patch reports a malformed body
	return hostedName.Match(slices.Concat(create.Name, create.HostConfig, create.NetworkingConfig)) ||
		named{Name: r.URL.Query().Get("name")}.hosted()
}
