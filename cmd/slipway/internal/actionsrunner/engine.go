package actionsrunner

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	stdlog "log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"
)

// actionImageTag ends the name of each image that act builds for a Docker action.
const actionImageTag = "-dockeraction:latest"

// engine is the client of the job's engine, and the adapter through which act reaches it. act
// has no settings for the containers and images of Docker actions: it would give concurrent jobs
// one tool cache volume and the same image names.
type engine struct {
	client *http.Client
	log    *jobLog
	// tag replaces actionImageTag.
	tag string
	// patch completes the container of a Docker action.
	patch func(*containerConfig) error
	// check runs when a Docker action has ended. Its error fails the step.
	check func() error

	mu         sync.Mutex
	containers []string // of Docker actions, by name
	images     []string
}

// containerConfig is the part of a container's configuration that the runner sets.
type containerConfig struct {
	Image           string
	Env             []string
	Cmd, Entrypoint []string
	WorkingDir      string
	HostConfig      struct {
		Binds       []string
		NetworkMode string
	}
}

func newEngine(socket, attempt string, log *jobLog) *engine {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}
	return &engine{client: &http.Client{Transport: &http.Transport{DialContext: dial}}, log: log, tag: "-dockeraction:" + attempt}
}

// call makes a request without a body, and returns the response's.
func (e *engine) call(ctx context.Context, method, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://engine"+path, nil)
	if err != nil {
		return nil, err
	}
	res, err := e.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	data, err := io.ReadAll(res.Body)
	if res.StatusCode >= http.StatusBadRequest {
		refusal := struct{ Message string }{res.Status}
		_ = json.Unmarshal(data, &refusal)
		return nil, errors.New(refusal.Message)
	}
	return data, err
}

// serve makes act's Docker clients, which read only DOCKER_HOST, use the adapter.
func (e *engine) serve() (stop func(), err error) {
	address := "@slipway-" + rand.Text() // an abstract socket needs no writable directory
	listener, err := net.Listen("unix", address)
	if err != nil {
		return nil, err
	}
	proxy := &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "engine" },
		Transport: e.client.Transport, FlushInterval: -1, ModifyResponse: e.adaptResponse, ErrorLog: stdlog.New(io.Discard, "", 0),
	}
	server := &http.Server{ErrorLog: proxy.ErrorLog, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if err := e.adapt(r); err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		_ = http.NewResponseController(w).EnableFullDuplex() // a build answers while it reads
		proxy.ServeHTTP(w, r)
	})}
	var g errgroup.Group
	g.Go(func() error { return server.Serve(listener) })
	for _, name := range []string{"DOCKER_API_VERSION", "DOCKER_CERT_PATH", "DOCKER_TLS_VERIFY"} {
		err = errors.Join(err, os.Unsetenv(name))
	}
	return func() { _ = server.Close() }, errors.Join(err, os.Setenv("DOCKER_HOST", "unix://"+address))
}

func (e *engine) ownImage(name string) string { return strings.Replace(name, actionImageTag, e.tag, 1) }

// adapt changes a request of act.
func (e *engine) adapt(r *http.Request) error {
	r.URL.Path, r.URL.RawPath = e.ownImage(r.URL.Path), ""
	query := r.URL.Query()
	switch path := r.URL.Path; {
	case strings.HasSuffix(path, "/images/create"):
		e.log.say("Pulling %s:%s", query.Get("fromImage"), query.Get("tag"))
	case strings.HasSuffix(path, "/build"):
		query.Set("t", e.ownImage(query.Get("t")))
		r.URL.RawQuery = query.Encode()
		e.note(&e.images, query.Get("t"))
	case strings.HasSuffix(path, "/containers/create") && strings.HasPrefix(query.Get("name"), "act-"):
		var config containerConfig
		if err := json.NewDecoder(r.Body).Decode(&config); err != nil {
			return err
		}
		config.Image = e.ownImage(config.Image)
		if err := e.patch(&config); err != nil {
			return err
		}
		data, _ := json.Marshal(config) // strings always encode
		r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(data)), int64(len(data))
		e.note(&e.containers, query.Get("name"))
	}
	return nil
}

func (e *engine) note(list *[]string, name string) {
	e.mu.Lock()
	defer e.mu.Unlock()
	*list = append(*list, name)
}

func (e *engine) take(list *[]string) []string {
	e.mu.Lock()
	defer e.mu.Unlock()
	taken := *list
	*list = nil
	return slices.Compact(taken)
}

// adaptResponse changes a response to act.
func (e *engine) adaptResponse(res *http.Response) error {
	if res.StatusCode != http.StatusOK || !strings.HasSuffix(res.Request.URL.Path, "/wait") {
		return e.showProgress(res)
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body) // it arrives when the container has ended
	if err != nil {
		return err
	}
	if err := e.check(); err != nil {
		e.log.error(err.Error())
		res.StatusCode = http.StatusInternalServerError
		body, _ = json.Marshal(map[string]string{"message": err.Error()}) // strings always encode
	}
	res.Header.Del("Content-Length")
	res.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// showProgress prints the output of a build, and turns a pull that fails midway into an error. act ignores both.
func (e *engine) showProgress(res *http.Response) error {
	path := res.Request.URL.Path
	building := strings.HasSuffix(path, "/build")
	if res.StatusCode != http.StatusOK || !building && !strings.HasSuffix(path, "/images/create") {
		return nil
	}
	defer res.Body.Close()
	lines := &lineWriter{log: e.log}
	if building {
		e.log.say("::group::Build the action's image")
		defer e.log.say("::endgroup::")
	}
	defer lines.detach()
	var body []byte
	for decoder := json.NewDecoder(res.Body); ; {
		var message struct{ Stream, Error string }
		err := decoder.Decode(&message)
		if errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			message.Error = err.Error()
		}
		_, _ = io.WriteString(lines, message.Stream)
		if message.Error != "" {
			res.StatusCode = http.StatusInternalServerError
			body, _ = json.Marshal(map[string]string{"message": message.Error}) // strings always encode
			break
		}
	}
	res.Header.Del("Content-Length")
	res.Body = io.NopCloser(bytes.NewReader(body))
	return nil
}

// removeActionContainers stops the Docker actions that act has left after a timeout or cancellation.
// It ignores errors: act has removed most of them, and the agent removes the rest with the attempt.
func (e *engine) removeActionContainers(ctx context.Context) {
	for _, name := range e.take(&e.containers) {
		_, _ = e.call(ctx, http.MethodDelete, "/containers/"+url.PathEscape(name)+"?force=1&v=1")
	}
}

// removeActionImages deletes the job's images, and keeps their layers as the cache of later builds.
func (e *engine) removeActionImages(ctx context.Context) {
	for _, name := range e.take(&e.images) {
		// Without a tag, the engine would delete the last layer too. Jobs never run an image by this one.
		repository, _, _ := strings.Cut(name, ":")
		_, _ = e.call(ctx, http.MethodPost, fmt.Sprintf("/images/%s/tag?repo=%s&tag=cache", name, repository))
		_, _ = e.call(ctx, http.MethodDelete, "/images/"+name)
	}
}
