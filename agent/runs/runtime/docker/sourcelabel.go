package docker

import (
	"context"
	"net"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/agent/builds/containerdpb"
	"github.com/slipway-ci/slipway/agent/builds/grpcclient"
)

const (
	// sourceLabel precedes a registry's host name in the label that lists the repositories that have some content.
	sourceLabel = "containerd.io/distribution.source."
	// loadedAnnotation marks an image that `docker load` has added to the containerd store.
	loadedAnnotation = "io.containerd.image.name"
	labelTimeout     = 2 * time.Second
)

// isLocal reports whether the image of a tag was built or loaded on the host. Before Docker 29, only containerd knows
// that for its store. If the agent cannot ask it, every image that the agent has not pulled counts as local.
func (r *Runtime) isLocal(ctx context.Context, tag reference.Named, img localImage) bool {
	if !img.unproven {
		return img.digest == img.id
	}
	if img.loaded {
		return true
	}
	labels, err := r.contentLabels(ctx, img.id)
	if err != nil {
		r.cfg.Log.Debug("cannot ask containerd where an image is from", "image", tag.String(), "error", err)
	}
	registry, _, _ := strings.Cut(reference.Domain(tag), ":")
	return !slices.Contains(strings.Split(labels[sourceLabel+registry], ","), reference.Path(tag))
}

// containerdEndpoint is where an engine keeps its images. It is empty if the agent has no way there.
type containerdEndpoint struct{ socket, namespace string }

func (r *Runtime) findContainerd(ctx context.Context) (containerdEndpoint, error) {
	known := r.containerd.Load()
	if known != nil {
		return *known, nil
	}
	info, err := r.api().Info(ctx)
	if err != nil {
		return containerdEndpoint{}, err
	}
	var found containerdEndpoint
	if info.Containerd != nil && strings.HasPrefix(r.api().DaemonHost(), "unix://") {
		found = containerdEndpoint{info.Containerd.Address, info.Containerd.Namespaces.Containers}
	}
	r.containerd.Store(&found)
	return found, nil
}

func (r *Runtime) contentLabels(ctx context.Context, digest string) (map[string]string, error) {
	ctx, cancel := context.WithTimeout(ctx, labelTimeout)
	defer cancel()
	endpoint, err := r.findContainerd(ctx)
	if err != nil || endpoint.socket == "" {
		return nil, err
	}
	dial := func(ctx context.Context) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", endpoint.socket)
	}
	client := grpcclient.New[containerdpb.InfoRequest, containerdpb.InfoResponse](ctx, dial, "/containerd.services.content.v1.Content/Info")
	request := connect.NewRequest(&containerdpb.InfoRequest{Digest: digest})
	request.Header().Set("Containerd-Namespace", endpoint.namespace)
	response, err := client.CallUnary(ctx, request)
	if err != nil {
		return nil, err
	}
	return response.Msg.GetInfo().GetLabels(), nil
}
