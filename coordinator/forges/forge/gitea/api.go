package gitea

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/hosted"
)

// api calls Gitea's REST API as one account. Gitea's Go SDK does not fit here: it
// takes no context per call, cannot turn off the diff statistics of a commit, and
// has no types for webhooks.
type api struct {
	base   string
	client *http.Client
}

func newAPI(base string, network http.RoundTripper, token string) api {
	return api{base + "/api/v1", &http.Client{Transport: &hosted.Transport{Network: network, Token: hosted.StaticToken(token)}}}
}

// send exchanges JSON with path. in and out may be nil.
func (a api) send(ctx context.Context, method, path string, in, out any) (http.Header, error) {
	var body bytes.Buffer
	if in != nil {
		if err := json.NewEncoder(&body).Encode(in); err != nil {
			return nil, fmt.Errorf("%w: %w", forge.ErrInvalid, err)
		}
	}
	req, err := http.NewRequestWithContext(ctx, method, a.base+path, &body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", forge.ErrInvalid, err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := a.client.Do(req)
	if err != nil {
		return nil, hosted.Classify(err)
	}
	defer resp.Body.Close()
	if out == nil || resp.StatusCode == http.StatusNoContent {
		return resp.Header, nil
	}
	return resp.Header, hosted.Classify(json.NewDecoder(resp.Body).Decode(out))
}

// repo is send for a path below a repository.
func (a api) repo(ctx context.Context, method, repo, path string, in, out any) error {
	if _, _, err := forge.SplitRepo(repo); err != nil {
		return err
	}
	_, err := a.send(ctx, method, "/repos/"+repo+path, in, out)
	return err
}

func get[T any](ctx context.Context, a api, repo, path string) (T, error) {
	var out T
	err := a.repo(ctx, http.MethodGet, repo, path, nil, &out)
	return out, err
}

// list is listPath for a path below a repository.
func list[T any](ctx context.Context, a api, repo, path string, query url.Values) ([]T, error) {
	if _, _, err := forge.SplitRepo(repo); err != nil {
		return nil, err
	}
	return listPath[T](ctx, a, "/repos/"+repo+path, query)
}

// listPath reads all pages. The server decides the page size, and some endpoints send
// only a total and no Link header.
func listPath[T any](ctx context.Context, a api, path string, query url.Values) ([]T, error) {
	seen := 0
	return hosted.Pages(func(page int) ([]T, bool, error) {
		var items []T
		address := fmt.Sprintf("%s?limit=100&page=%d&%s", path, page, query.Encode())
		header, err := a.send(ctx, http.MethodGet, strings.TrimSuffix(address, "&"), nil, &items)
		seen += len(items)
		total, _ := strconv.Atoi(header.Get("X-Total-Count"))
		return items, seen < total || strings.Contains(header.Get("Link"), `rel="next"`), err
	})
}

// oneOrMany decodes a list that Gitea sends without brackets when it has one item.
type oneOrMany[T any] []T

func (l *oneOrMany[T]) UnmarshalJSON(data []byte) error {
	if bytes.HasPrefix(data, []byte("{")) {
		*l = make([]T, 1)
		return json.Unmarshal(data, &(*l)[0])
	}
	return json.Unmarshal(data, (*[]T)(l))
}
