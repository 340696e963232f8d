package gateway

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/slipway-ci/slipway/agent/builds/dockerproxy"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Links manages an agent's connections to its gateways. New attempts go to the gateway of the agent's own
// build. A gateway from before an upgrade keeps serving its attempts and exits after the last one.
type Links struct {
	cfg    LinkConfig
	own    *Link
	former []*Link // set by Hold
}

// NewLinks returns links that are down.
func NewLinks(cfg LinkConfig) *Links {
	return &Links{cfg: cfg, own: newLink(cfg, cfg.layout())}
}

// Launch starts this build's gateway unless it is already running. It does not wait, so that the agent's
// startup can proceed concurrently.
func (l *Links) Launch() error { return l.own.launch() }

// Hold sets the gateway configuration and the attempts adopted from an earlier agent. Call it once, before
// Run.
func (l *Links) Hold(setup Setup, attempts []ci.AttemptID) {
	if l.cfg.Command != nil {
		for _, f := range findLayouts(l.cfg.RuntimeDir) {
			if f.owner != l.cfg.Dir || f == l.own.layout {
				continue
			}
			old := newLink(l.cfg, f)
			old.former = true
			old.hold(setup, filterAttempts(attempts, f.hasRecord))
			attempts = filterAttempts(attempts, func(id ci.AttemptID) bool { return !old.holds(id) })
			l.former = append(l.former, old)
		}
	}
	l.own.hold(setup, attempts)
}

func filterAttempts(attempts []ci.AttemptID, wanted func(ci.AttemptID) bool) (picked []ci.AttemptID) {
	for _, id := range attempts {
		if wanted(id) {
			picked = append(picked, id)
		}
	}
	return picked
}

// Run keeps the links up until ctx ends. A link to another build's gateway ends with its last attempt.
func (l *Links) Run(ctx context.Context) error {
	var g lifecycle.Group
	g.Add("own", l.own.run)
	for _, old := range l.former {
		g.Add("former", func(ctx context.Context) error {
			if err := old.run(ctx); err != nil {
				l.cfg.Log.Warn("cannot stop the gateway of another build; the next agent process retries", "error", err)
			}
			return nil
		})
	}
	return g.Run(ctx)
}

// linkFor returns the link that holds the attempt, or this build's link for a new attempt.
func (l *Links) linkFor(attempt ci.AttemptID) *Link {
	for _, old := range l.former {
		if old.holds(attempt) {
			return old
		}
	}
	return l.own
}

// Open opens an attempt's endpoints.
func (l *Links) Open(ctx context.Context, a Attempt) (Opened, error) {
	return l.linkFor(a.ID()).open(ctx, a)
}

// Endpoint returns the S3 endpoint's address for an executor. It returns "" if there is none or the gateway
// is still starting.
func (l *Links) Endpoint(executor string) string {
	l.own.mu.Lock()
	defer l.own.mu.Unlock()
	return l.own.addrs[executor]
}

// Puts returns the reports that an attempt has uploaded; see Control.
func (l *Links) Puts(ctx context.Context, attempt ci.AttemptID) (map[string][]byte, error) {
	return l.linkFor(attempt).puts(ctx, attempt)
}

// EngineLost reports whether the Docker engine failed during one of the attempt's requests; see Control.
func (l *Links) EngineLost(ctx context.Context, attempt ci.AttemptID) (bool, error) {
	return l.linkFor(attempt).engineLost(ctx, attempt)
}

// Images returns the images that an attempt created or used through its Docker socket. They are unknown if
// its gateway is too old or has replaced a crashed one.
func (l *Links) Images(ctx context.Context, attempt ci.AttemptID) (dockerproxy.Images, error) {
	all, err := l.linkFor(attempt).images(ctx)
	return all[attempt], err
}

// LiveImages returns the images that open attempts created or used through their Docker sockets. If it also
// returns an error, the list may be incomplete.
func (l *Links) LiveImages(ctx context.Context) (names []string, err error) {
	for _, link := range slices.Concat(l.former, []*Link{l.own}) {
		all, lerr := link.liveImages(ctx)
		err = errors.Join(err, lerr)
		for id, images := range all {
			if images == nil {
				err = errors.Join(err, ci.Errorf(ci.Unavailable, "the step gateway crashed and lost the list of images that attempt %s had used", id))
			}
			names = slices.AppendSeq(names, maps.Keys(images))
		}
	}
	return names, err
}

// Close closes an attempt's endpoints, even if an earlier agent opened them. A replacement gateway does not
// reopen them.
func (l *Links) Close(ctx context.Context, attempt ci.AttemptID) error {
	return l.linkFor(attempt).close(ctx, attempt)
}
