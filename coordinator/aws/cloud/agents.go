package cloud

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// minAWSLife and maxLife are limits of STS. Other stores can have a lower minimum.
	minAWSLife = 15 * time.Minute
	minLife    = 5 * time.Second
	maxLife    = 12 * time.Hour
	// maxTenantName is the longest name that the API accepts.
	maxTenantName = 63
	// stsTimeout is shorter than an agent's call, so that the agent receives the cause.
	stsTimeout = 10 * time.Second
)

// AgentStore is the cluster's object store, as Agents uses it.
type AgentStore interface {
	Location() objectstore.Location
	AssumeRole(ctx context.Context, r objectstore.RoleRequest) (objectstore.Credentials, error)
	// As returns the bucket as the holder of the credentials sees it.
	As(c objectstore.Credentials) objectstore.Bucket
}

// AgentsConfig configures Agents.
type AgentsConfig struct {
	Store AgentStore
	Root  string        // s3://bucket/prefix/<cluster id>
	Role  string        // ARN; required on AWS
	Life  time.Duration // of credentials; default 1 h
	Now   func() time.Time
	Log   *slog.Logger
}

// Agents issues temporary S3 credentials to agents. Agents that serve the same tenants
// share credentials, so the rate of STS calls does not depend on the number of agents.
type Agents struct {
	cfg   AgentsConfig
	calls singleflight.Group

	mu       sync.Mutex
	grants   map[ci.TenantID]grant
	enforced bool  // the store has been seen to enforce a session policy
	refused  error // from the last probe
}

// grant is the result of the last STS call for a scope.
type grant struct {
	credentials objectstore.Credentials
	err         error
	at          time.Time
}

// NewAgents validates the configuration. It does not call the store.
func NewAgents(cfg AgentsConfig) (*Agents, error) {
	onAWS, shortest := cfg.Store.Location().OnAWS(), minLife
	if onAWS {
		shortest = minAWSLife
	}
	if onAWS && cfg.Role == "" {
		return nil, ci.FieldErrorf(ci.Invalid, "store.agent_role", "store.agent_sts on AWS needs store.agent_role: the ARN of a role that the coordinators can assume")
	}
	cfg.Role, cfg.Life = cmp.Or(cfg.Role, anyRole), cmp.Or(cfg.Life, credentialsLife)
	if cfg.Life < shortest || cfg.Life > maxLife {
		return nil, ci.FieldErrorf(ci.Invalid, "store.agent_sts_duration", "invalid store.agent_sts_duration %s: use 15m to 12h", cfg.Life)
	}
	if strings.ContainsAny(cfg.Root, "*?$") {
		return nil, ci.FieldErrorf(ci.Invalid, "store.prefix", "cannot use store.agent_sts: store.prefix contains *, ? or $, which have a meaning in a session policy")
	}
	if n := len(agentPolicy(cfg.Role, cfg.Root, ci.TenantID(strings.Repeat("t", maxTenantName)), onAWS)); n > maxPolicy {
		return nil, ci.FieldErrorf(ci.Invalid, "store.prefix",
			"cannot use store.agent_sts: the session policy would have up to %d characters and STS allows %d; use a shorter store.prefix", n, maxPolicy)
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Agents{cfg: cfg, grants: map[ci.TenantID]grant{}}, nil
}

// reuse is how long the result of an STS call is served: with the default lifetime,
// 5 minutes for credentials and 5 seconds for a failure.
func (a *Agents) reuse(g grant) time.Duration {
	if g.err != nil {
		return min(a.cfg.Life/12, 5*time.Second)
	}
	return min(a.cfg.Life, g.credentials.Expiration.Sub(g.at)) / 12
}

// Issue returns credentials for the agents of a pool. When STS fails it returns an error
// rather than older credentials, which could expire before those that the agent has.
func (a *Agents) Issue(ctx context.Context, pool ci.Pool) (objectstore.Credentials, error) {
	scope := cmp.Or(pool.Tenant, allTenants)
	if !pool.Serves(scope) {
		return objectstore.Credentials{}, ci.Errorf(ci.Forbidden, "pool %s serves no tenant, so its agents get no S3 credentials", pool.Name)
	}
	// The call is shared, so one caller's cancellation must not end it.
	result, _, _ := a.calls.Do(string(scope), func() (any, error) { return a.grant(context.WithoutCancel(ctx), scope), nil })
	g, _ := result.(grant)
	return g.credentials, g.err
}

func (a *Agents) grant(ctx context.Context, scope ci.TenantID) grant {
	a.mu.Lock()
	last, ok := a.grants[scope]
	a.mu.Unlock()
	if ok && a.cfg.Now().Sub(last.at) < a.reuse(last) {
		return last
	}
	var g grant
	g.credentials, g.err = a.assume(ctx, scope)
	g.at = a.cfg.Now()
	if g.err != nil && last.err == nil {
		a.cfg.Log.ErrorContext(ctx, "cannot issue S3 credentials to agents", "tenant", scope, "error", g.err)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.grants[scope] = g
	return g
}

func (a *Agents) assume(ctx context.Context, scope ci.TenantID) (objectstore.Credentials, error) {
	ctx, cancel := context.WithTimeout(ctx, stsTimeout)
	defer cancel()
	session := "slipway-agents"
	if scope != allTenants {
		session += "." + string(scope)
	}
	c, err := a.cfg.Store.AssumeRole(ctx, objectstore.RoleRequest{
		Role: a.cfg.Role, Session: session[:min(len(session), maxSessionName)], Duration: a.cfg.Life,
		Policy: agentPolicy(a.cfg.Role, a.cfg.Root, scope, a.cfg.Store.Location().OnAWS()),
	})
	if err != nil {
		// Unavailable whatever the cause: to an agent, other kinds describe its own session.
		return objectstore.Credentials{}, ci.Errorf(ci.Unavailable, "%s; %s", err.Error(), a.remedy())
	}
	if err := a.checkEnforced(ctx, c); err != nil {
		return objectstore.Credentials{}, err
	}
	return c, nil
}

func (a *Agents) remedy() string {
	if a.cfg.Store.Location().OnAWS() {
		return "check that STS is reachable, that the coordinators may assume store.agent_role, and that the role allows store.agent_sts_duration"
	}
	return "check that the store is reachable and supports AssumeRole with the coordinators' keys and store.agent_sts_duration, or turn store.agent_sts off"
}

// checkEnforced guards against a store that accepts a session policy and ignores it: its
// credentials would be as powerful as the coordinators' own.
func (a *Agents) checkEnforced(ctx context.Context, c objectstore.Credentials) error {
	a.mu.Lock()
	known := a.enforced
	a.mu.Unlock()
	if known {
		return nil
	}
	_, err := a.cfg.Store.As(c).Stat(ctx, logpath.ClusterRecord(a.cfg.Root))
	switch kind := ci.KindOf(err); {
	case err == nil || kind == ci.NotFound:
		return ci.Errorf(ci.Unavailable, "the store does not enforce session policies; turn store.agent_sts off, or use a store that does")
	case kind != ci.Forbidden:
		return ci.Errorf(ci.Unavailable, "cannot verify that the store enforces session policies: %s", err.Error())
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.enforced = true
	return nil
}

// Problem returns the latest failure that has not been followed by a success, or nil.
func (a *Agents) Problem() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	var latest grant
	for _, g := range a.grants {
		if g.err != nil && g.at.After(latest.at) {
			latest = g
		}
	}
	return cmp.Or(latest.err, a.refused)
}

// Watch probes STS until ctx ends, so that Problem reports a fault before agents are affected.
func (a *Agents) Watch(ctx context.Context) error {
	for {
		a.probe(ctx)
		if !retry.Pause(ctx, min(a.cfg.Life/12, 30*time.Second)) {
			return nil
		}
	}
}

// probe checks that the credentials of a shared pool can be issued and used.
func (a *Agents) probe(ctx context.Context) {
	a.mu.Lock()
	// A scope that agents have stopped requesting must not keep a warning alive.
	maps.DeleteFunc(a.grants, func(_ ci.TenantID, g grant) bool { return a.cfg.Now().Sub(g.at) > a.reuse(g)+2*time.Minute })
	a.mu.Unlock()
	c, err := a.Issue(ctx, ci.Pool{Shared: true})
	if err != nil {
		return // Issue has recorded it
	}
	ctx, cancel := context.WithTimeout(ctx, stsTimeout)
	defer cancel()
	_, err = a.cfg.Store.As(c).List(ctx, logpath.Caches(a.cfg.Root, "_probe"), "")
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refused = nil
	if ci.KindOf(err) == ci.Forbidden { // the bucket's own health check reports an outage
		a.refused = ci.Errorf(ci.Forbidden, "the store refuses the temporary credentials: %s; check the permissions of store.agent_role", err.Error())
		// The store may have revoked them, and new ones may work.
		maps.DeleteFunc(a.grants, func(_ ci.TenantID, g grant) bool { return g.err == nil })
	}
}
