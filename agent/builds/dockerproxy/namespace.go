package dockerproxy

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/docker/docker/api/types/filters"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The kinds of objects in a namespace, as the API's paths name them.
const (
	kindContainer = "containers"
	kindNetwork   = "networks"
	kindVolume    = "volumes"
)

var (
	// engineWidePath matches the requests about a swarm or plugins, which no namespace can contain.
	engineWidePath = lazyregexp.New(`^(/v[0-9.]+)?/(swarm|nodes|services|secrets|configs|plugins)(/|$)`)
	eventsPath     = lazyregexp.New(`^(/v[0-9.]+)?/events$`)

	errEngineWide = &engineError{
		http.StatusForbidden,
		"slipway: this step shares the host's Docker engine, and cannot change its swarm or plugins; run it on an agent with private engines",
	}

	// predefinedNetworks exist on every engine. The empty name and "default" select the default bridge.
	predefinedNetworks = []string{"", "default", "bridge", "host", "none"}

	// referenceFilters maps the filters of container lists and events whose values are references to their kinds.
	referenceFilters = map[string]string{
		"before": kindContainer, "since": kindContainer, "container": kindContainer, "network": kindNetwork, "volume": kindVolume,
	}
)

// namespace gives a step on the host's engine containers, networks and volumes of its own. In the engine, each name that
// the step chooses has the attempt's suffix. So has each reference that does not already mean an object of the attempt,
// and therefore none reaches another object. DESIGN.md has the details. A nil namespace changes nothing.
type namespace struct {
	p      *Proxy
	suffix string
}

// newNamespace returns nil for a step that shares the engine's names.
func newNamespace(p *Proxy) *namespace {
	if p.cfg.Job == nil && !p.cfg.Try {
		return nil
	}
	// The suffix is short, because a container's name is also a DNS label.
	sum := sha256.Sum256([]byte(p.cfg.Labels[labelAttempt]))
	return &namespace{p: p, suffix: "-slipway" + hex.EncodeToString(sum[:4])}
}

// name returns the engine's name for a new object. Without one, the engine chooses.
func (n *namespace) name(chosen string) string {
	if chosen == "" {
		return ""
	}
	return chosen + n.suffix
}

// resolve returns the engine's reference for a name, an ID or the prefix of an ID. As in the engine, a name precedes a prefix.
func (n *namespace) resolve(ctx context.Context, kind, ref string) (string, error) {
	if ref == "" || (kind == kindNetwork && slices.Contains(predefinedNetworks, ref)) {
		return ref, nil
	}
	for _, candidate := range []string{n.name(ref), ref} {
		owned, err := n.owns(ctx, kind, candidate)
		if err != nil || owned {
			return candidate, err
		}
	}
	return n.name(ref), nil // the engine reports it as missing, or creates the volume
}

// owns reports whether a reference means an object of the attempt.
func (n *namespace) owns(ctx context.Context, kind, ref string) (bool, error) {
	path := "/" + kind + "/" + strings.TrimLeft(ref, "/")
	if kind == kindContainer {
		path += "/json"
	}
	var found struct {
		Labels map[string]string
		Config struct{ Labels map[string]string } // of a container
	}
	err := n.p.callEngine(ctx, http.MethodGet, path, nil, &found)
	_, refused := asEngineError(err)
	if refused {
		return false, nil
	}
	return n.contains(found.Labels) || n.contains(found.Config.Labels), err
}

// contains reports whether an object with these labels is the attempt's.
func (n *namespace) contains(labels map[string]string) bool {
	return labels[labelAttempt] == n.p.cfg.Labels[labelAttempt]
}

// resolveMode resolves a mode such as container:NAME. Any other mode stays unchanged.
func (n *namespace) resolveMode(ctx context.Context, mode string) (string, error) {
	ref, isContainer := strings.CutPrefix(mode, "container:")
	if !isContainer {
		return mode, nil
	}
	resolved, err := n.resolve(ctx, kindContainer, ref)
	return "container:" + resolved, err
}

// resolveNetworkMode resolves a network, or container:NAME.
func (n *namespace) resolveNetworkMode(ctx context.Context, mode string) (string, error) {
	if strings.HasPrefix(mode, "container:") {
		return n.resolveMode(ctx, mode)
	}
	return n.resolve(ctx, kindNetwork, mode)
}

// enter translates the references in a request's URL, and in the body of a network's connect or disconnect.
// The bodies of creations are in namespacebodies.go.
func (n *namespace) enter(r *http.Request) error {
	if n == nil {
		return nil
	}
	ctx, path := r.Context(), r.URL.Path
	switch {
	case r.Method != http.MethodGet && engineWidePath.MatchString(path):
		return errEngineWide
	case createPath.MatchString(path) && r.Method == http.MethodPost:
		return changeQuery(r, "name", func(name string) (string, error) { return n.name(name), nil })
	case prunePath.MatchString(path) && r.Method == http.MethodPost:
		return nil
	case listPath.MatchString(path), eventsPath.MatchString(path):
		return changeQuery(r, "filters", func(text string) (string, error) { return n.resolveFilters(ctx, text) })
	case commitPath.MatchString(path):
		return changeQuery(r, "container", func(ref string) (string, error) { return n.resolve(ctx, kindContainer, ref) })
	case buildPath.MatchString(path):
		return changeQuery(r, "networkmode", func(mode string) (string, error) { return n.resolveNetworkMode(ctx, mode) })
	default:
		return n.enterObject(r)
	}
}

// enterObject translates a request whose path names an object.
func (n *namespace) enterObject(r *http.Request) error {
	match := objectPath.FindStringSubmatch(r.URL.Path)
	if match == nil {
		return nil
	}
	version, kind, ref := match[1], match[2], match[3]
	action := strings.TrimPrefix(r.URL.Path, match[0])
	resolved, err := n.resolve(r.Context(), kind, ref)
	if err != nil {
		return err
	}
	r.URL.Path = version + "/" + kind + "/" + resolved + action
	r.URL.RawPath = ""
	switch kind + action {
	case kindContainer + "/rename":
		return changeQuery(r, "name", func(name string) (string, error) { return n.name(name), nil })
	case kindNetwork + "/connect", kindNetwork + "/disconnect":
		return n.patchConnection(r, resolved)
	default:
		return nil
	}
}

// resolveFilters resolves the references among the filters of a list or of events.
func (n *namespace) resolveFilters(ctx context.Context, text string) (string, error) {
	args, err := filters.FromJSON(text)
	if err != nil {
		return "", ci.Errorf(ci.Invalid, "slipway: cannot read the request's filters: %w", err)
	}
	for filter, kind := range referenceFilters {
		for _, ref := range args.Get(filter) {
			if kind == kindVolume && strings.HasPrefix(ref, "/") { // a mount point
				continue
			}
			resolved, err := n.resolve(ctx, kind, ref)
			if err != nil {
				return "", err
			}
			args.Del(filter, ref)
			args.Add(filter, resolved)
		}
	}
	return filters.ToJSON(args)
}

// changeQuery replaces a parameter of a request, if it has one.
func changeQuery(r *http.Request, name string, change func(string) (string, error)) error {
	query, _ := url.ParseQuery(r.URL.RawQuery) // the engine too uses the valid parameters
	if query.Get(name) == "" {
		return nil
	}
	value, err := change(query.Get(name))
	query.Set(name, value)
	r.URL.RawQuery = query.Encode()
	return err
}
