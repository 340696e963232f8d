package instance

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// maxCheckHosts bounds how many of a service's custom host names a check tries.
const maxCheckHosts = 3

// checkHosts returns the Host headers that a check tries, in order. The last is "", for the
// plain request: the container's address, without X-Forwarded-Proto.
func checkHosts(a *service.Assignment, environments []service.Ingress) []string {
	if host := a.Config.Health.Host; host != "" {
		return []string{host}
	}
	var hosts []string
	for _, entry := range a.Config.AllHosts() {
		host, _ := service.SplitHost(entry)
		if service.IsWildcard(host) {
			host = "health" + host[1:]
		}
		if len(hosts) < maxCheckHosts && !slices.Contains(hosts, host) {
			hosts = append(hosts, host)
		}
	}
	for _, e := range environments {
		if e.Name == a.Key.Environment && e.Domain != "" && a.Config.Public {
			hosts = append(hosts, (&service.Environment{Domain: e.Domain}).HostName(a.Key))
		}
	}
	return append(hosts, a.Key.Service, "localhost", "")
}

// httpCheck is the HTTP check of one run of a container. It tries each host until one
// passes, and from then on only that one, because applications log a refused Host as an attack.
type httpCheck struct {
	cfg     *service.Config
	address string
	hosts   []string
	// redirects counts the checks in a row that have passed only by a redirect to HTTPS.
	redirects int
}

// reply is the outcome of one request.
type reply struct {
	status  int
	toHTTPS bool // a redirect to the same path over HTTPS
	err     error
}

var (
	errTimeout = errors.New("no result")
	// hostRefusals are the statuses with which frameworks refuse a Host header.
	hostRefusals = []int{http.StatusBadRequest, http.StatusForbidden, http.StatusMisdirectedRequest}
)

func (c *httpCheck) run(ctx context.Context) error {
	var refused, broken error
	redirected, allRefuseHost := -1, true
	for i, host := range c.hosts {
		if broken != nil && host != "" {
			continue // the application has accepted a name, and failed
		}
		r := c.request(ctx, host)
		dial, _ := errors.AsType[*net.OpError](r.err)
		allRefuseHost = allRefuseHost && slices.Contains(hostRefusals, r.status)
		switch {
		case r.err == nil && broken != nil && r.status/100 == 3:
		case r.err == nil && r.toHTTPS && len(c.cfg.Health.Status) == 0:
			if redirected < 0 {
				redirected = i
			}
		case r.err == nil:
			c.hosts, c.redirects = c.hosts[i:i+1], 0
			return nil
		case dial != nil && dial.Op == "dial" || ctx.Err() != nil:
			return r.err
		case r.status >= http.StatusInternalServerError || errors.Is(r.err, errTimeout):
			broken = cmp.Or(broken, r.err)
		case r.toHTTPS:
			refused = r.err // it says more than the refusal of another name
		default:
			refused = cmp.Or(refused, r.err)
		}
	}
	switch {
	case broken != nil:
		return broken
	case redirected >= 0:
		// The second time, because the other names may have failed only while the server was starting.
		if c.redirects++; c.redirects > 1 {
			c.hosts = c.hosts[redirected : redirected+1]
		}
		return nil
	case allRefuseHost && len(c.hosts) > 1:
		return fmt.Errorf("%w for each of the hosts %s; if the application checks the Host header, set `health.host`",
			refused, strings.Join(c.hosts[:len(c.hosts)-1], ", "))
	}
	return refused
}

// warning returns why a passing check proves little, or "".
func (c *httpCheck) warning() string {
	if c.redirects == 0 {
		return ""
	}
	return fmt.Sprintf("the health check of %s passes only by a redirect to HTTPS, so it does not reach the application; "+
		"make the application trust X-Forwarded-Proto or exempt that path, and set `health.status: 200`", c.cfg.Health.HTTP)
}

func (c *httpCheck) request(ctx context.Context, host string) reply {
	h := &c.cfg.Health
	var r reply
	r.err = within(ctx, checkTimeout(h), func(ctx context.Context) error {
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.address+h.HTTP, nil)
		if err != nil {
			return err
		}
		req.Header.Set("User-Agent", "slipway-health-check")
		if host != "" {
			req.Host = host
			req.Header.Set("X-Forwarded-Proto", "https")
		}
		for name, value := range h.Headers {
			req.Header.Set(name, value)
		}
		// A bare transport neither follows redirects nor uses the host's HTTP proxy.
		t := &http.Transport{DisableKeepAlives: true, MaxResponseHeaderBytes: 64 << 10}
		if c.cfg.Protocol == service.ProtocolHTTP2 && (h.Port == 0 || h.Port == c.cfg.Port) {
			t.Protocols = new(http.Protocols)
			t.Protocols.SetUnencryptedHTTP2(true)
		}
		defer t.CloseIdleConnections()
		res, err := t.RoundTrip(req)
		if err != nil && strings.Contains(err.Error(), "malformed HTTP") {
			return errors.New("the response is not HTTP; for a server such as Redis, set `protocol: tcp` and `health: tcp`")
		}
		if err != nil {
			return err
		}
		defer res.Body.Close()
		_, _ = io.CopyN(io.Discard, res.Body, maxCheckOutput) // servers log a reset otherwise
		to, err := res.Location()
		r.status = res.StatusCode
		r.toHTTPS = err == nil && r.status/100 == 3 && to.Scheme == "https" && cmp.Or(to.Path, "/") == req.URL.Path
		switch {
		case h.Accepts(r.status):
			return nil
		case r.toHTTPS:
			return fmt.Errorf("status %d, a redirect to HTTPS; make the application trust X-Forwarded-Proto or exempt this path", r.status)
		}
		return fmt.Errorf("status %d", r.status)
	})
	return r
}

func checkTimeout(h *service.Health) time.Duration { return cmp.Or(h.Timeout, 2*time.Second) }

// within runs one check with a time limit.
func within(ctx context.Context, limit time.Duration, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err := check(ctx)
	if err != nil && ctx.Err() != nil {
		return fmt.Errorf("%w within %s", errTimeout, limit)
	}
	return err
}
