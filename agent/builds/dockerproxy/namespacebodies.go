package dockerproxy

import (
	"context"
	"errors"
	"net/http"
	"path"
	"slices"
	"strings"
)

// patchCreation translates the name of a new network or volume, and the network whose configuration it takes.
// A container's name is a parameter of the URL.
func (n *namespace) patchCreation(ctx context.Context, o *object, kind string) error {
	if n == nil || kind == kindContainer {
		return nil
	}
	err := changeText(o, "Name", func(name string) (string, error) {
		if kind == kindNetwork && slices.Contains(predefinedNetworks, name) {
			return name, nil // the engine refuses it
		}
		return n.name(name), nil
	})
	if err != nil {
		return err
	}
	return changeObject(o, "ConfigFrom", func(from *object) error {
		return changeText(from, "Network", func(ref string) (string, error) { return n.resolve(ctx, kindNetwork, ref) })
	})
}

// patchContainer translates the references of a new container. name is the one that the step has chosen, or "".
func (n *namespace) patchContainer(ctx context.Context, o, host *object, name string) error {
	if n == nil {
		return nil
	}
	mode := func(mode string) (string, error) { return n.resolveMode(ctx, mode) }
	err := errors.Join(
		changeText(host, "NetworkMode", func(mode string) (string, error) { return n.resolveNetworkMode(ctx, mode) }),
		changeText(host, "PidMode", mode),
		changeText(host, "IpcMode", mode),
		changeText(host, "Cgroup", mode),
		changeTexts(host, "Links", func(link string) (string, error) { return n.resolveLink(ctx, link) }),
		changeTexts(host, "VolumesFrom", func(from string) (string, error) { return n.resolveFirst(ctx, kindContainer, from) }),
		changeTexts(host, "Binds", func(bind string) (string, error) { return n.resolveBind(ctx, bind) }),
		eachMount(host, func(m *object) error { return n.patchMount(ctx, m) }),
	)
	if err != nil {
		return err
	}
	network, err := host.text("NetworkMode")
	if err != nil {
		return err
	}
	return n.patchEndpoints(ctx, o, network, name)
}

// resolveFirst resolves the reference in REF[:REST].
func (n *namespace) resolveFirst(ctx context.Context, kind, text string) (string, error) {
	ref, _, _ := strings.Cut(text, ":")
	resolved, err := n.resolve(ctx, kind, ref)
	return resolved + text[len(ref):], err
}

// resolveBind resolves the source of SOURCE:TARGET[:MODE], if that is a volume.
func (n *namespace) resolveBind(ctx context.Context, bind string) (string, error) {
	source, _, hasTarget := strings.Cut(bind, ":")
	if !hasTarget || !volumeName.MatchString(source) {
		return bind, nil
	}
	return n.resolveFirst(ctx, kindVolume, bind)
}

// resolveLink resolves the container in NAME[:ALIAS]. The default alias is the name that the step knows.
func (n *namespace) resolveLink(ctx context.Context, link string) (string, error) {
	if !strings.Contains(link, ":") {
		link += ":" + path.Base(link)
	}
	return n.resolveFirst(ctx, kindContainer, link)
}

func (n *namespace) patchMount(ctx context.Context, m *object) error {
	kind, err := m.text("Type")
	if err != nil || kind != "volume" {
		return err
	}
	return changeText(m, "Source", func(ref string) (string, error) { return n.resolve(ctx, kindVolume, ref) })
}

// patchEndpoints translates the networks of a new container. primary is its resolved NetworkMode.
func (n *namespace) patchEndpoints(ctx context.Context, o *object, primary, name string) error {
	config, err := o.object("NetworkingConfig")
	if err != nil {
		return err
	}
	endpoints, err := config.object("EndpointsConfig")
	if err != nil {
		return err
	}
	for i := range endpoints {
		endpoints[i].key, err = n.resolve(ctx, kindNetwork, endpoints[i].key)
		if err != nil {
			return err
		}
	}
	if len(endpoints) == 0 && takesAliases(primary) {
		endpoints = object{{primary, []byte("{}")}}
	}
	for i := range endpoints {
		endpoint, _, err := parseObject(endpoints[i].value)
		if err == nil {
			err = n.patchEndpoint(ctx, &endpoint, endpoints[i].key, name)
		}
		if err != nil {
			return err
		}
		endpoints[i].value = endpoint.encode()
	}
	config.set("EndpointsConfig", endpoints.encode())
	o.set("NetworkingConfig", config.encode())
	return nil
}

// patchEndpoint translates a container's settings on a network. Its name becomes an alias, so that DNS still resolves it.
func (n *namespace) patchEndpoint(ctx context.Context, endpoint *object, network, name string) error {
	err := errors.Join(
		changeText(endpoint, "NetworkID", func(ref string) (string, error) { return n.resolve(ctx, kindNetwork, ref) }),
		changeTexts(endpoint, "Links", func(link string) (string, error) { return n.resolveLink(ctx, link) }),
	)
	if err != nil {
		return err
	}
	aliases, err := list[string](*endpoint, "Aliases")
	if err != nil || name == "" || !takesAliases(network) || slices.Contains(aliases, name) {
		return err
	}
	return endpoint.setAny("Aliases", append(aliases, name))
}

// takesAliases reports whether a NetworkMode is a network with DNS.
func takesAliases(mode string) bool {
	return !slices.Contains(predefinedNetworks, mode) && !strings.HasPrefix(mode, "container:")
}

// patchConnection translates the body of a request that connects a container to a network, or disconnects it.
func (n *namespace) patchConnection(r *http.Request, network string) error {
	ctx := r.Context()
	body, err := readBody(r)
	if err != nil {
		return err
	}
	o, _, err := parseObject(body)
	if err == nil {
		err = changeText(&o, "Container", func(ref string) (string, error) { return n.resolve(ctx, kindContainer, ref) })
	}
	if err == nil && strings.HasSuffix(r.URL.Path, "/connect") {
		err = n.patchNewEndpoint(ctx, &o, network)
	}
	setRequestBody(r, o.encode())
	return asUnreadable(err)
}

func (n *namespace) patchNewEndpoint(ctx context.Context, o *object, network string) error {
	ref, err := o.text("Container")
	if err != nil {
		return err
	}
	var found named
	err = n.p.callEngine(ctx, http.MethodGet, "/containers/"+ref+"/json", nil, &found)
	if err != nil {
		return err
	}
	endpoint, err := o.object("EndpointConfig")
	if err != nil {
		return err
	}
	err = n.patchEndpoint(ctx, &endpoint, network, n.chosenName(found.Name))
	o.set("EndpointConfig", endpoint.encode())
	return err
}

// chosenName returns the name that the step has given to a container, or "" if the engine has chosen it.
func (n *namespace) chosenName(inEngine string) string {
	if n == nil || !strings.HasSuffix(inEngine, n.suffix) {
		return ""
	}
	return strings.TrimPrefix(strings.TrimSuffix(inEngine, n.suffix), "/")
}

// changeText replaces a field that is a string, unless it is missing or empty.
func changeText(o *object, field string, change func(string) (string, error)) error {
	text, err := o.text(field)
	if err != nil || text == "" {
		return err
	}
	text, err = change(text)
	if err != nil {
		return err
	}
	return o.setAny(field, text)
}

// changeTexts replaces each item of a field that is a list of strings.
func changeTexts(o *object, field string, change func(string) (string, error)) error {
	texts, err := list[string](*o, field)
	if err != nil || texts == nil {
		return err
	}
	for i := range texts {
		texts[i], err = change(texts[i])
		if err != nil {
			return err
		}
	}
	return o.setAny(field, texts)
}

// changeObject changes a field that is an object, unless it is missing or null.
func changeObject(o *object, field string, change func(*object) error) error {
	part, err := o.object(field)
	if err != nil || part == nil {
		return err
	}
	err = change(&part)
	o.set(field, part.encode())
	return err
}
