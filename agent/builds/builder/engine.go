package builder

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	imagetypes "github.com/docker/docker/api/types/image"
	"github.com/docker/docker/api/types/registry"
	"github.com/docker/docker/client"

	"github.com/slipway-ci/slipway/agent/builds/dockerclient"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

var errEngineLost = errors.New("lost the connection to the Docker engine")

// The minor versions of the Docker API 1.x that the builder asks for. An older engine is asked for its newest one.
const (
	// apiVersion is the oldest that Docker 29 accepts. POST /session is deprecated from 1.53 on.
	apiVersion = 44
	// inspectVersion is the first that reports an image's Identity.
	inspectVersion = 53
)

// engine makes the Docker API calls that a build needs.
type engine struct {
	api       *client.Client // at apiVersion
	inspector *client.Client // at inspectVersion
}

// connectEngine returns a client of the engine at a socket.
func connectEngine(ctx context.Context, socket string) (*engine, error) {
	host := "unix://" + socket
	probe, err := dockerclient.New(host)
	if err != nil {
		return nil, err
	}
	newest, err := ping(ctx, probe)
	if err != nil {
		return nil, err
	}
	upTo := func(minor int) client.Opt { return client.WithVersion("1." + strconv.Itoa(min(minor, newest))) }
	api, apiErr := dockerclient.New(host, upTo(apiVersion), client.WithHTTPHeaders(map[string]string{mirrorref.OwnFallbackHeader: "true"}))
	inspector, inspectorErr := dockerclient.New(host, upTo(inspectVersion))
	return &engine{api: api, inspector: inspector}, errors.Join(apiErr, inspectorErr)
}

// ping returns the engine's minor API version, or errEngineLost.
func ping(ctx context.Context, api *client.Client) (int, error) {
	res, pingErr := api.Ping(ctx)
	minor, err := strconv.Atoi(strings.TrimPrefix(res.APIVersion, "1."))
	if err != nil {
		cause := cmp.Or(dockerclient.Cause(pingErr), errors.New("it answered without an API version"))
		return 0, fmt.Errorf("%w: %w", errEngineLost, cause)
	}
	return minor, nil
}

// engineError returns the cause of a failed call, marked with errEngineLost if the engine was unavailable. It returns nil for nil.
func engineError(err error) error {
	if dockerclient.Unavailable(err) {
		return fmt.Errorf("%w: %w", errEngineLost, dockerclient.Cause(err))
	}
	return dockerclient.Cause(err)
}

func responseError(res *http.Response) error {
	var body struct{ Message string }
	_ = json.NewDecoder(io.LimitReader(res.Body, 64<<10)).Decode(&body) // the status is the fallback
	message := cmp.Or(body.Message, res.Status)
	if res.StatusCode == http.StatusServiceUnavailable {
		return fmt.Errorf("%w: %s", errEngineLost, message)
	}
	return errors.New(message)
}

// image is what the builder reads of an image on the engine.
type image struct {
	ID          string
	RepoDigests []string
	Identity    *struct{ Pull []struct{} } // from Docker 29 with the containerd image store
	Config      map[string]any
	RootFS      struct{ Layers []string }

	Created, Architecture string
}

// sameContent reports whether two images differ at most in metadata that does not affect a container.
func (i *image) sameContent(o *image) bool {
	return i.Created == o.Created && i.Architecture == o.Architecture && slices.Equal(i.RootFS.Layers, o.RootFS.Layers) &&
		reflect.DeepEqual(i.Config, o.Config)
}

// notFrom reports whether the image is known not to come from a repository with a full name. The
// containerd store derives a digest from every tag.
func (i *image) notFrom(repository string) bool {
	neverPulled := i.Identity != nil && len(i.Identity.Pull) == 0
	return neverPulled || i.digestIn(repository) == ""
}

// digestIn returns the image's digest in a repository with a full name, or "".
func (i *image) digestIn(repository string) string {
	for _, entry := range i.RepoDigests {
		digest, found := strings.CutPrefix(fullName(mirrorref.Origin(entry)), repository+"@")
		if found {
			return digest
		}
	}
	return ""
}

func (i *image) label(name string) string {
	labels, _ := i.Config["Labels"].(map[string]any)
	value, _ := labels[name].(string)
	return value
}

// inspect decodes the raw response, because the library's type has no Identity.
func (e *engine) inspect(ctx context.Context, name string) (*image, error) {
	var raw bytes.Buffer
	_, err := e.inspector.ImageInspect(ctx, name, client.ImageInspectWithRawResponse(&raw))
	if err != nil {
		return nil, engineError(err)
	}
	var i image
	err = json.Unmarshal(raw.Bytes(), &i)
	if err != nil {
		return nil, err
	}
	return &i, nil
}

func (e *engine) tag(ctx context.Context, source, target string) error {
	return engineError(e.api.ImageTag(ctx, source, target))
}

// untag removes a name. Disk clean-up takes care of what a failure leaves.
func (e *engine) untag(ctx context.Context, name string) {
	// Without force, the engine refuses if a container runs the image.
	_, _ = e.api.ImageRemove(ctx, name, imagetypes.RemoveOptions{Force: true})
}

// splitTag splits a name that has a tag and no digest.
func splitTag(name string) (repository, tag string) {
	i := strings.LastIndexByte(name, ':')
	return name[:i], name[i+1:]
}

func authHeader(l ci.RegistryLogin) string {
	login := registry.AuthConfig{Username: l.Username, Password: l.Password, ServerAddress: l.Registry}
	header, _ := registry.EncodeAuthConfig(login) // strings always encode
	return header
}

// hijack makes a request after whose response the connection carries HTTP/2, with the engine as the client.
// The library's DialHijack cannot be canceled, and discards the message of a refusal.
func (e *engine) hijack(ctx context.Context, path string, header http.Header) (net.Conn, error) {
	conn, err := e.api.Dialer()(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errEngineLost, err)
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	header.Set("Connection", "Upgrade")
	header.Set("Upgrade", "h2c")
	target := &url.URL{Scheme: "http", Host: client.DummyHost, Path: "/v" + e.api.ClientVersion() + path}
	req := &http.Request{Method: http.MethodPost, URL: target, Header: header}
	reader := bufio.NewReader(conn)
	var res *http.Response
	if err = req.Write(conn); err == nil {
		res, err = http.ReadResponse(reader, req)
	}
	switch {
	case err != nil:
		err = fmt.Errorf("%w: %w", errEngineLost, err)
	case res.StatusCode != http.StatusSwitchingProtocols:
		err = responseError(res)
	default:
		return bufferedConn{conn, reader}, nil
	}
	_ = conn.Close()
	return nil, err
}

// bufferedConn returns the bytes that were read ahead first.
type bufferedConn struct {
	net.Conn
	reader *bufio.Reader
}

func (c bufferedConn) Read(p []byte) (int, error) { return c.reader.Read(p) }
