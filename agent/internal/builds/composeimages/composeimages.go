// Package composeimages makes Docker Compose build a project's images again. Without --build, it
// uses any image that has the right name, even one that an earlier run built from another commit.
package composeimages

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"
)

const (
	timeout = 30 * time.Second
	// maxResponse bounds what a tenant's engine can make the agent read.
	maxResponse = 16 << 20
)

// Untag removes the project's image names with the tag latest from the engine at socket. The build cache stays.
// Other tags usually contain a version, and a later step of another run may still need them.
func Untag(ctx context.Context, socket, project string) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	engine := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
	defer engine.CloseIdleConnections()
	// Only the label identifies a service with its own image name, and Compose sets it only with BuildKit.
	for filter, value := range map[string]string{"reference": project + "*", "label": "com.docker.compose.project=" + project} {
		var images []struct{ RepoTags []string }
		query := url.QueryEscape(fmt.Sprintf("{%q: {%q: true}}", filter, value))
		err := call(ctx, engine, http.MethodGet, "/images/json?filters="+query, &images)
		if err != nil {
			return err
		}
		for _, image := range images {
			if err := untagLatest(ctx, engine, image.RepoTags); err != nil {
				return err
			}
		}
	}
	return nil
}

func untagLatest(ctx context.Context, engine *http.Client, names []string) error {
	for _, name := range names {
		if !strings.HasSuffix(name, ":latest") {
			continue
		}
		err := call(ctx, engine, http.MethodDelete, "/images/"+url.PathEscape(name)+"?force=1&noprune=1", new(json.RawMessage))
		if err != nil {
			return err
		}
	}
	return nil
}

func call(ctx context.Context, engine *http.Client, method, path string, result any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://docker"+path, nil)
	if err != nil {
		return err
	}
	res, err := engine.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	switch res.StatusCode {
	case http.StatusOK:
		return json.NewDecoder(io.LimitReader(res.Body, maxResponse)).Decode(result)
	case http.StatusNotFound: // disk cleanup has removed it
		return nil
	default:
		return fmt.Errorf("%s %s: %s", method, req.URL.Path, res.Status)
	}
}
