package proxy

import (
	"context"
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// Credentials are renewed after a quarter of their life, so that the rest
	// bridges an outage of the agent, the coordinators or STS.
	renewFraction = 4
	minRenewPause = 250 * time.Millisecond
	maxRetryPause = 30 * time.Second
)

// renewer keeps the cloud credentials of the services on this host in the proxy's directory.
type renewer struct {
	cfg     *Config
	dir     string
	changed chan struct{}

	mu      sync.Mutex
	wanted  map[service.Key]string // Route.CloudAccess of the services with a local network; nil before the first table
	entries map[string]cloudEntry
}

func (r *renewer) want(t *table.Table) {
	local := map[service.Key]bool{}
	for _, n := range t.Networks {
		local[n.Key] = true
	}
	wanted := map[service.Key]string{}
	for i := range t.Routing.Routes {
		if route := &t.Routing.Routes[i]; route.CloudAccess != "" && local[route.Key] {
			wanted[route.Key] = route.CloudAccess
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.wanted != nil && maps.Equal(wanted, r.wanted) {
		return
	}
	r.wanted = wanted
	select {
	case r.changed <- struct{}{}:
	default:
	}
}

// run has one task for each wanted service.
func (r *renewer) run(ctx context.Context) error {
	type job struct {
		access string
		cancel context.CancelFunc
	}
	jobs, tasks := map[service.Key]job{}, lifecycle.NewTasks(ctx)
	for {
		select {
		case <-ctx.Done():
			return tasks.Stop()
		case <-r.changed:
		}
		r.mu.Lock()
		wanted := r.wanted
		r.mu.Unlock()
		for key, j := range jobs {
			if wanted[key] != j.access {
				j.cancel()
				delete(jobs, key)
			}
		}
		r.update(ctx, func(entries map[string]cloudEntry) {
			maps.DeleteFunc(entries, func(key string, _ cloudEntry) bool { return wanted[service.ParseKey(key)] == "" })
		})
		for key, access := range wanted {
			if _, running := jobs[key]; !running {
				own, cancel := context.WithCancel(ctx)
				jobs[key] = job{access, cancel}
				tasks.Go("cloud credentials", func(context.Context) { r.renew(own, key, access) })
			}
		}
	}
}

func (r *renewer) renew(ctx context.Context, key service.Key, access string) {
	delays := retry.Backoff{Initial: minRenewPause, Max: maxRetryPause}
	for {
		c, err := r.cfg.CloudCredentials(ctx, key)
		if err == nil && c.Access != access {
			err = errors.New("the service's access has just changed")
		}
		r.update(ctx, func(entries map[string]cloudEntry) {
			entry := entries[key.String()]
			if err == nil {
				entry = cloudEntry{Credentials: c}
			} else if entry.Problem != err.Error() {
				entry.Problem = err.Error()
				r.cfg.Log.Warn("cannot fetch a service's cloud credentials; retrying", "service", key, "error", err)
			}
			entries[key.String()] = entry
		})
		pause := delays.Next()
		if err == nil && time.Until(c.Expiration) > 0 {
			pause = max(time.Until(c.Expiration)/renewFraction, minRenewPause)
			delays.Reset()
		}
		if !retry.Pause(ctx, pause) {
			return
		}
	}
}

// update changes the stored entries and has the proxy load them, unless ctx has ended.
func (r *renewer) update(ctx context.Context, change func(map[string]cloudEntry)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	if r.entries == nil {
		r.entries = map[string]cloudEntry{}
		_ = readJSON(r.dir, cloudFile, &r.entries) // those of the last agent; lost ones are fetched again
	}
	next := maps.Clone(r.entries)
	if change(next); maps.Equal(next, r.entries) {
		return
	}
	r.entries = next
	err := atomicfile.WriteJSON(filepath.Join(r.dir, cloudFile), next, 0o600)
	if err == nil {
		ctx, cancel := context.WithTimeout(ctx, answerTimeout)
		defer cancel()
		_, err = ask(ctx, r.dir, request{Op: opCredentials})
	}
	if err != nil && !notRunning(err) && !errors.Is(err, fs.ErrNotExist) && ctx.Err() == nil {
		r.cfg.Log.Warn("cannot pass cloud credentials to the service proxy", "error", err)
	}
}
