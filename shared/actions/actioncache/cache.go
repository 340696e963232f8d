// Package actioncache gives the runner of a GitHub Actions job its actions, from the job endpoint.
package actioncache

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

// attempts and retryDelay cover a change of leader or a short outage of the host: the delay doubles.
const (
	attempts   = 5
	retryDelay = time.Second
)

// Config is what a Cache needs.
type Config struct {
	// Client reaches the job endpoint with the job's token.
	Client *http.Client
	// Dir is an existing directory for the job's copies.
	Dir string
	// Log writes a line to the job's log.
	Log func(line string)
}

// Cache downloads each action once. It is safe for concurrent use.
type Cache struct {
	cfg Config

	mu   sync.Mutex
	host string
	dirs map[string]string // by OWNER/REPO@REF
}

// New returns an empty Cache.
func New(cfg Config) *Cache {
	return &Cache{cfg: cfg, dirs: map[string]string{}}
}

// Fetch downloads the commit that the run uses for ref of repo, which is OWNER/REPO, and returns its
// directory. The coordinator chooses the host and the credentials.
func (c *Cache) Fetch(ctx context.Context, repo, ref string) (string, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if dir, ok := c.dirs[repo+"@"+ref]; ok {
		return dir, nil
	}
	dir := filepath.Join(c.cfg.Dir, repo, ref) // the coordinator validates both before anything is written
	var e edits
	if strings.HasSuffix(strings.ToLower(repo), "/checkout") {
		err := c.get(ctx, jobendpoint.GitPath, func(resp *http.Response) error { return json.NewDecoder(resp.Body).Decode(&e.checkout) })
		if err != nil {
			return "", err
		}
	}
	var commit string
	path := (&url.URL{Path: jobendpoint.ActionsPath + "/" + repo, RawQuery: url.Values{"ref": {ref}}.Encode()}).RequestURI()
	err := c.get(ctx, path, func(resp *http.Response) error {
		commit = resp.Header.Get(jobendpoint.HeaderCommit)
		return extract(resp.Body, dir, e)
	})
	if err != nil {
		return "", err
	}
	c.dirs[repo+"@"+ref] = dir
	c.cfg.Log(fmt.Sprintf("Using %s@%s (commit %s)", repo, ref, commit))
	return dir, nil
}

// FetchOwn downloads the run's own repository at the run's commit, and returns its directory.
func (c *Cache) FetchOwn(ctx context.Context) (string, error) {
	const name = "@self" // no owner has this name
	c.mu.Lock()
	defer c.mu.Unlock()
	if dir, ok := c.dirs[name]; ok {
		return dir, nil
	}
	dir := filepath.Join(c.cfg.Dir, name)
	err := c.get(ctx, jobendpoint.RunActionsPath, func(resp *http.Response) error { return extract(resp.Body, dir, edits{}) })
	if err != nil {
		return "", err
	}
	c.dirs[name] = dir
	return dir, nil
}

// Uses returns the value of a step's key uses as OWNER/REPO@REF. It removes the host from a
// URL, as Gitea allows them, and refuses any other host than the cluster's.
func (c *Cache) Uses(ctx context.Context, uses string) (string, error) {
	if !strings.HasPrefix(uses, "https://") && !strings.HasPrefix(uses, "http://") {
		return uses, nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	host, err := c.actionsHost(ctx)
	if err != nil {
		return "", err
	}
	return withoutHost(uses, host)
}

func withoutHost(uses, host string) (string, error) {
	name, ok := strings.CutPrefix(uses, host+"/")
	if !ok {
		return "", fmt.Errorf("the action %s is not on %s, the cluster's host of actions", uses, host)
	}
	return strings.Replace(name, ".git@", "@", 1), nil
}

// actionsHost needs the lock.
func (c *Cache) actionsHost(ctx context.Context) (_ string, err error) {
	if c.host == "" {
		err = c.get(ctx, jobendpoint.ActionsPath, func(resp *http.Response) error {
			c.host = resp.Header.Get(jobendpoint.HeaderActionsHost)
			return nil
		})
	}
	return c.host, err
}

// refusal is an error that another attempt would repeat.
type refusal struct{ error }

// get calls read with a successful response. It tries again after any failure but a refusal.
func (c *Cache) get(ctx context.Context, path string, read func(*http.Response) error) error {
	for attempt := 1; ; attempt++ {
		err := c.getOnce(ctx, path, read)
		if isRefusal(err) || err == nil || attempt == attempts || ctx.Err() != nil {
			return err
		}
		delay := retry.Backoff{Initial: retryDelay, Max: time.Minute}.Delay(attempt - 1)
		c.cfg.Log(fmt.Sprintf("%v; trying again in %s", err, delay))
		if !retry.Pause(ctx, delay) {
			return err
		}
	}
}

func isRefusal(err error) bool {
	_, ok := errors.AsType[refusal](err)
	return ok
}

func (c *Cache) getOnce(ctx context.Context, path string, read func(*http.Response) error) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, jobendpoint.URL+path, nil)
	if err != nil {
		return refusal{err}
	}
	resp, err := c.cfg.Client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return read(resp)
	}
	failure := struct{ Message string }{resp.Status}
	_ = json.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&failure) // the status is the fallback
	if err = errors.New(failure.Message); resp.StatusCode < http.StatusInternalServerError {
		return refusal{err}
	}
	return err
}
