package builder

import (
	"bufio"
	"cmp"
	"context"
	"encoding/base64"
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

// engine is a client of the few Docker API calls that a build needs.
type engine struct {
	socket string
	client *http.Client
	newest int // the engine's minor API version
}

// connectEngine returns a client of the engine at a socket.
func connectEngine(ctx context.Context, socket string) (e *engine, err error) {
	e = &engine{socket: socket}
	e.client = &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return e.dial(ctx)
	}}}
	e.newest, err = e.ping(ctx)
	return e, err
}

// ping returns the engine's minor API version, or errEngineLost.
func (e *engine) ping(ctx context.Context) (int, error) {
	res, err := e.client.Do(newRequest(ctx, http.MethodGet, "/_ping", nil, nil))
	if err != nil {
		return 0, fmt.Errorf("%w: %w", errEngineLost, err)
	}
	defer res.Body.Close()
	minor, err := strconv.Atoi(strings.TrimPrefix(res.Header.Get("Api-Version"), "1."))
	if err != nil {
		return 0, fmt.Errorf("%w: it answered %s without an API version", errEngineLost, res.Status)
	}
	return minor, nil
}

func (e *engine) versioned(version int, path string) string {
	return "/v1." + strconv.Itoa(min(version, e.newest)) + path
}

func (e *engine) request(ctx context.Context, method, path string, query url.Values, header http.Header) *http.Request {
	return newRequest(ctx, method, e.versioned(apiVersion, path), query, header)
}

func (e *engine) dial(ctx context.Context) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", e.socket)
}

func newRequest(ctx context.Context, method, path string, query url.Values, header http.Header) *http.Request {
	u := &url.URL{Scheme: "http", Host: "docker", Path: path, RawQuery: query.Encode()}
	if header == nil {
		header = http.Header{}
	}
	return (&http.Request{Method: method, URL: u, Header: header}).WithContext(ctx)
}

// call returns the body of a successful response.
func (e *engine) call(req *http.Request) (io.ReadCloser, error) {
	res, err := e.client.Do(req)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errEngineLost, errors.Unwrap(err)) // the URL holds build arguments
	}
	if res.StatusCode >= http.StatusMultipleChoices {
		defer res.Body.Close()
		return nil, responseError(res)
	}
	return res.Body, nil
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

// message is an element of the engine's progress streams.
type message struct {
	ID     string
	Status string
	Error  string
	Aux    json.RawMessage
	Detail struct{ Message string } `json:"errorDetail"`
}

// stream passes each progress message of a call to each, and returns the error that the last one holds.
func (e *engine) stream(req *http.Request, each func(message)) error {
	body, err := e.call(req)
	if err != nil {
		return err
	}
	defer body.Close()
	for decoder := json.NewDecoder(body); ; {
		var m message
		switch err := decoder.Decode(&m); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return fmt.Errorf("%w: %w", errEngineLost, err)
		case m.Error != "" || m.Detail.Message != "":
			return errors.New(cmp.Or(m.Detail.Message, m.Error))
		}
		each(m)
	}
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
		digest, found := strings.CutPrefix(fullName(entry), repository+"@")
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

func (e *engine) get(req *http.Request, into any) error {
	body, err := e.call(req)
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(into)
}

func (e *engine) inspect(ctx context.Context, name string) (*image, error) {
	var i image
	err := e.get(newRequest(ctx, http.MethodGet, e.versioned(inspectVersion, "/images/"+name+"/json"), nil, nil), &i)
	if err != nil {
		return nil, err
	}
	return &i, nil
}

func (e *engine) tag(ctx context.Context, source, target string) error {
	repository, tag := splitTag(target)
	req := e.request(ctx, http.MethodPost, "/images/"+source+"/tag", url.Values{"repo": {repository}, "tag": {tag}}, nil)
	return e.stream(req, func(message) {})
}

// untag removes a name. Disk clean-up takes care of what a failure leaves.
func (e *engine) untag(ctx context.Context, name string) {
	// Without force, the engine refuses if a container runs the image.
	query := url.Values{"noprune": {"1"}, "force": {"1"}}
	if body, err := e.call(e.request(ctx, http.MethodDelete, "/images/"+name, query, nil)); err == nil {
		_ = body.Close()
	}
}

// splitTag splits a name that has a tag and no digest.
func splitTag(name string) (repository, tag string) {
	i := strings.LastIndexByte(name, ':')
	return name[:i], name[i+1:]
}

func authHeader(l ci.RegistryLogin) http.Header {
	data, _ := json.Marshal(map[string]string{"username": l.Username, "password": l.Password, "serveraddress": l.Registry})
	return http.Header{"X-Registry-Auth": {base64.URLEncoding.EncodeToString(data)}}
}

// hijack makes a request after whose response the connection carries HTTP/2, with the engine as the client.
func (e *engine) hijack(ctx context.Context, path string, header http.Header) (net.Conn, error) {
	conn, err := e.dial(ctx)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errEngineLost, err)
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	header.Set("Connection", "Upgrade")
	header.Set("Upgrade", "h2c")
	req := e.request(ctx, http.MethodPost, path, nil, header)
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
