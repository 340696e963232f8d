package registry

import (
	"cmp"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// transferTimeout is the time for one part of a blob, or for any other request. It replaces
	// the server's timeouts, which limit a whole request.
	transferTimeout = 10 * time.Minute
	// drainTimeout bounds reading the rest of a refused upload.
	drainTimeout = 30 * time.Second
)

// UserHandler serves /v2/ on the API port. The password is a token, and cookies are ignored.
func (g *Registry) UserHandler() http.Handler {
	return g.handler("", func(r *http.Request, _ route) (Caller, error) {
		_, token, ok := r.BasicAuth()
		if !ok {
			token, ok = strings.CutPrefix(r.Header.Get("Authorization"), "Bearer ")
		}
		if !ok || token == "" {
			return Caller{}, ci.Errorf(ci.Unauthenticated,
				"log in with a Slipway token as the password; `slipway image login` shows the command")
		}
		return g.cfg.User(r, strings.TrimSpace(token))
	})
}

// AgentHandler serves /v2/ on the node port.
func (g *Registry) AgentHandler() http.Handler {
	return g.handler("", func(r *http.Request, to route) (Caller, error) {
		agent, err := g.cfg.Agent(r)
		if err != nil {
			return Caller{}, err
		}
		c, err := agentCaller(g.cfg.Source.View(), agent, r.Header)
		// A follower may not have the assignment yet, or may not know that the attempt has ended.
		if err == nil && (to.endpoint != endpointManifest || operation(r) == "pull") {
			return c, nil
		}
		if err := g.catchUp(r.Context()); err != nil {
			return Caller{}, err
		}
		return agentCaller(g.cfg.Source.View(), agent, r.Header)
	})
}

// LocalHandler serves the default tenant's repositories, under names without the tenant, to
// any client. It belongs on a loopback address.
func (g *Registry) LocalHandler() http.Handler {
	return g.handler(ci.DefaultTenant, func(*http.Request, route) (Caller, error) {
		return Caller{Actor: ci.Actor{Kind: ci.ActorSystem, Name: "local"}, Role: ci.RoleAdmin, Tenant: ci.DefaultTenant}, nil
	})
}

// handler serves all tenants, or only the implied one.
func (g *Registry) handler(implied ci.TenantID, authenticate func(*http.Request, route) (Caller, error)) http.Handler {
	// A browser repeats a password that its user has typed, also for other sites' forms.
	return http.NewCrossOriginProtection().Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Docker-Distribution-API-Version", "registry/2.0")
		// Tenants control the content, and the web UI has the same origin.
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Content-Security-Policy", "default-src 'none'; sandbox")
		h.Set("Cache-Control", "no-store")
		c := &call{w: w, r: r, implied: implied}
		err := g.serve(c, authenticate)
		g.metrics.requests.Add(operation(r), result(err))
		if err == nil {
			return
		}
		if result(err) == "error" && r.Context().Err() == nil && g.cfg.Ready() == nil {
			g.cfg.Log.WarnContext(r.Context(), "cannot serve a registry request", "method", r.Method, "path", r.URL.Path, "error", err)
		}
		if c.responding {
			return // the client sees a body that is shorter than its Content-Length
		}
		if c.tenant != nil {
			// Docker reports a broken connection instead of a response that arrives while it sends.
			c.setDeadline(drainTimeout)
			_, _ = io.Copy(io.Discard, r.Body) // the response follows in any case
			c.setDeadline(drainTimeout)
		}
		writeError(w, err)
	}))
}

func operation(r *http.Request) string {
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return "pull"
	case http.MethodDelete:
		return "delete"
	}
	return "push"
}

func result(err error) string {
	if err == nil {
		return "ok"
	}
	switch status := codeOf(err).status; {
	case status == http.StatusForbidden && ci.KindOf(err) == ci.Exhausted:
		return "quota"
	case status == http.StatusNotFound:
		return "not_found"
	case status < http.StatusInternalServerError:
		return "refused"
	}
	return "error"
}

// repository is a caller's access to one repository.
type repository struct {
	space
	caller Caller
	repo   string // without the tenant
}

func (p repository) authorize(a action, object string, trust ci.Trust) error {
	return decide(p.caller, request{action: a, tenant: p.tenant.ID, object: object, trust: trust})
}

func (p repository) mayPush() bool { return p.authorize(push, "", "") == nil }

// call is one request.
type call struct {
	repository // set once the request is authorized
	route      route
	implied    ci.TenantID
	w          http.ResponseWriter
	r          *http.Request
	responding bool // the status has been sent
}

func (g *Registry) serve(c *call, authenticate func(*http.Request, route) (Caller, error)) (err error) {
	if err := g.cfg.Ready(); err != nil {
		return err
	}
	if c.route, err = parseRoute(c.r.URL.Path); err != nil {
		return err
	}
	caller, err := authenticate(c.r, c.route)
	if err != nil {
		return err
	}
	c.setDeadline(transferTimeout)
	reads := operation(c.r) == "pull"
	switch {
	case c.route.endpoint == endpointPing && reads:
		writeJSON(c.w, http.StatusOK, "application/json", struct{}{})
		return nil
	case c.route.endpoint == endpointCatalog && reads && caller.transfer == nil:
		return g.catalog(c, caller)
	}
	handle := c.method()
	if handle == nil {
		return refusal(ci.Invalid, codeMethod, "this endpoint does not support the method %s", c.r.Method)
	}
	tenant, repo := c.implied, c.route.name
	if tenant == "" {
		first, rest, ok := strings.Cut(repo, "/")
		if !ok {
			return ci.Errorf(ci.Forbidden, "the name %q has no tenant; use HOST/%s/%s", repo, cmp.Or(caller.Tenant, "TENANT"), repo)
		}
		tenant, repo = ci.TenantID(first), rest
	}
	need := push
	if reads && c.route.endpoint != endpointUpload {
		need = pull
		caller, err = g.readerOf(c.r.Context(), caller, tenant, repo, c.route)
		if err != nil {
			return err
		}
	}
	if err := decide(caller, request{action: need, tenant: tenant}); err != nil {
		return err
	}
	t := g.cfg.Source.View().Tenant(tenant)
	if t == nil {
		return noAccess(caller, tenant)
	}
	err = checkTransfer(caller, repo)
	if err != nil {
		return err
	}
	c.repository = repository{g.spaceOf(t, caller), caller, repo}
	return handle()
}

// method returns the handler of the request, or nil.
func (c *call) method() func() error {
	type key struct {
		endpoint endpoint
		method   string
	}
	method := c.r.Method
	if method == http.MethodHead {
		method = http.MethodGet
	}
	return map[key]func() error{
		{endpointBlob, http.MethodGet}:        c.getBlob,
		{endpointBlob, http.MethodDelete}:     c.deleteBlob,
		{endpointUpload, http.MethodPost}:     c.startUpload,
		{endpointUpload, http.MethodGet}:      c.getUpload,
		{endpointUpload, http.MethodPatch}:    c.patchUpload,
		{endpointUpload, http.MethodPut}:      c.finishUpload,
		{endpointUpload, http.MethodDelete}:   c.cancelUpload,
		{endpointManifest, http.MethodGet}:    c.getManifest,
		{endpointManifest, http.MethodPut}:    c.putManifest,
		{endpointManifest, http.MethodDelete}: c.deleteManifest,
		{endpointTags, http.MethodGet}:        c.listTags,
		{endpointReferrers, http.MethodGet}:   c.listReferrers,
	}[key{c.route.endpoint, method}]
}

func (c *call) setDeadline(after time.Duration) {
	control, at := http.NewResponseController(c.w), time.Now().Add(after)
	// A writer without deadlines has none to extend.
	_ = control.SetReadDeadline(at)
	_ = control.SetWriteDeadline(at)
}

// setLocation uses a path without scheme and host, which stays correct behind any proxy.
func (c *call) setLocation(rest string) { c.w.Header().Set("Location", "/v2/"+c.route.name+"/"+rest) }
