package dockerproxy

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/service"
)

var (
	objectPath = regexp.MustCompile(`^(/v[0-9.]+)?/(containers|networks|volumes)/+([^/]+)`)
	hexID      = lazyregexp.New(`^[0-9a-f]{4,64}$`)
	hostedName = lazyregexp.New(`"(container:)?/?` + service.DockerPrefix)

	errHosted = &engineError{http.StatusForbidden, "slipway: steps cannot use the containers, networks and volumes of hosted services (" + service.DockerPrefix + "*)"}
)

// guardHosted refuses a request about a hosted object.
func (p *Proxy) guardHosted(r *http.Request) error {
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

// refersToHosted reports whether a create request mounts, joins or claims a hosted object.
func refersToHosted(r *http.Request, body []byte) bool {
	var create struct{ Name, HostConfig, NetworkingConfig json.RawMessage }
	_ = json.Unmarshal(body, &create) // patch reports a malformed body
	return hostedName.Match(slices.Concat(create.Name, create.HostConfig, create.NetworkingConfig)) ||
		named{Name: r.URL.Query().Get("name")}.hosted()
}
