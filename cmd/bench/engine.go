package main

import (
	"archive/tar"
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
	"os"
	"strings"
	"time"
)

// engine speaks to Docker in the plainest way there is, so that the floor has
// nothing of ours in it.
type engine struct {
	http    *http.Client
	version string
}

// openEngine connects to the engine at host, a DOCKER_HOST.
func openEngine(ctx context.Context, host string) (*engine, error) {
	socket, ok := strings.CutPrefix(cmp.Or(host, "unix:///var/run/docker.sock"), "unix://")
	if !ok {
		return nil, fmt.Errorf("cannot use DOCKER_HOST=%s: the floor is measured through a socket of this host", host)
	}
	e := &engine{http: &http.Client{Transport: &http.Transport{
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", socket)
		},
		MaxIdleConnsPerHost: 32,
	}}}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	var v struct{ Version string }
	err := e.call(ctx, http.MethodGet, "/version", nil, &v)
	e.version = v.Version
	return e, err
}

// call sends body as JSON, or as it is when it is a reader, and decodes the
// answer into out where there is one; a writer gets it as it comes.
func (e *engine) call(ctx context.Context, method, path string, body, out any) error {
	var send io.Reader
	kind := "application/json"
	switch b := body.(type) {
	case nil:
	case io.Reader:
		send, kind = b, "application/x-tar"
	default:
		raw, err := json.Marshal(b)
		if err != nil {
			return err
		}
		send = bytes.NewReader(raw)
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://docker/v1.41"+path, send)
	if err != nil {
		return err
	}
	req.Header.Set("Content-Type", kind)
	res, err := e.http.Do(req)
	if err != nil {
		return err
	}
	if w, ok := out.(io.Writer); ok && res.StatusCode == http.StatusOK {
		_, err := io.Copy(w, res.Body)
		return errors.Join(err, res.Body.Close())
	}
	text, err := io.ReadAll(res.Body)
	if err = errors.Join(err, res.Body.Close()); err != nil {
		return err
	}
	if res.StatusCode >= http.StatusBadRequest {
		return fmt.Errorf("the engine answered %s %s with %s: %s", method, path, res.Status, bytes.TrimSpace(text))
	}
	if out == nil {
		return nil
	}
	return json.Unmarshal(text, out)
}

// lifecycle is the floor of a step: the four calls that no container does
// without, and no network, which is the cheapest kind.
func (e *engine) lifecycle(ctx context.Context, image string, args ...string) error {
	at, err := e.create(ctx, image, args...)
	if err != nil {
		return err
	}
	err = e.call(ctx, http.MethodPost, at+"/start", nil, nil)
	if err == nil && len(args) > 0 { // it has something to say
		err = e.call(ctx, http.MethodGet, at+"/logs?follow=1&stdout=1", nil, io.Discard)
	}
	if err == nil {
		err = e.call(ctx, http.MethodPost, at+"/wait", nil, nil)
	}
	return errors.Join(err, e.remove(ctx, at))
}

// create makes a container without a network, and returns its place in the API.
func (e *engine) create(ctx context.Context, image string, args ...string) (string, error) {
	var made struct{ ID string }
	spec := map[string]any{
		"Image": image, "Cmd": append([]string{loadPath}, args...),
		"HostConfig": map[string]any{"NetworkMode": "none"},
	}
	err := e.call(ctx, http.MethodPost, "/containers/create", spec, &made)
	return "/containers/" + made.ID, err
}

// remove works also when the bench is being stopped.
func (e *engine) remove(ctx context.Context, at string) error {
	return e.call(context.WithoutCancel(ctx), http.MethodDelete, at+"?force=1&v=1", nil, nil)
}

// loadPath is where an image has the program of ./load.
const loadPath = "/load"

// importImage makes an image of one program.
func (e *engine) importImage(ctx context.Context, name, program string) error {
	data, err := os.ReadFile(program)
	if err != nil {
		return err
	}
	var buf bytes.Buffer
	w := tar.NewWriter(&buf)
	err = w.WriteHeader(&tar.Header{Name: strings.TrimPrefix(loadPath, "/"), Mode: 0o755, Size: int64(len(data))})
	if err == nil {
		_, err = w.Write(data)
	}
	if err = errors.Join(err, w.Close()); err != nil {
		return err
	}
	repo, tag, _ := strings.Cut(name, ":")
	q := url.Values{"fromSrc": {"-"}, "repo": {repo}, "tag": {tag}}
	return e.call(ctx, http.MethodPost, "/images/create?"+q.Encode(), &buf, nil)
}

func (e *engine) removeImage(ctx context.Context, name string) error {
	return e.call(ctx, http.MethodDelete, "/images/"+name+"?force=1", nil, nil)
}
