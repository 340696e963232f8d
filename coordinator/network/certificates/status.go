package certificates

import (
	"cmp"
	"fmt"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// The states of a certificate.
const (
	Pending  = "pending" // not issued yet
	Failed   = "failed"  // not issued, and the last order failed
	Valid    = "valid"
	Expiring = "expiring"
	Expired  = "expired"
)

// The sources of certificates.
const (
	Automatic   = "automatic"
	Uploaded    = "uploaded"
	Environment = "environment"
)

// Status is what users see of a certificate.
type Status struct {
	ID            state.CertificateID
	Source, State string
	Problem       string // why an order has failed or waits
	Names         []string
	Issuer        string
	NotAfter      time.Time
	NextOrder     time.Time // zero if none is planned or one is due
	Attempts      int
	CanRetry      bool
}

// StatusOf describes a certificate. Wanted says that it is automatic and still needed; it need not exist yet.
func StatusOf(h state.HTTPS, id state.CertificateID, wanted bool, now time.Time) *Status {
	c := cmp.Or(h.Certificate(id), &state.Certificate{})
	s := &Status{ID: id, Source: Automatic, State: Pending, Names: []string{id.Name}, Problem: c.Error, Attempts: c.Attempts}
	if id.Uploaded {
		s.Source = Uploaded
	}
	if c.Pair != nil {
		s.describe(c.Pair, now)
	} else if c.Error != "" {
		s.State = Failed
	}
	if !wanted {
		return s
	}
	at, quota := nextOrder(h, id, now)
	if at.After(now) {
		s.NextOrder = at
	}
	if s.Problem != "" && quota != "" {
		s.Problem += "; "
	}
	s.Problem += quota
	s.CanRetry = c.Error != "" && !c.RateLimited && quota == ""
	return s
}

func (s *Status) describe(p *state.KeyPair, now time.Time) {
	s.Names, s.Issuer, s.NotAfter = p.Names, p.Issuer, p.NotAfter
	switch {
	case now.After(p.NotAfter):
		s.State = Expired
	case now.After(p.ExpiringAt()):
		s.State = Expiring
	default:
		s.State = Valid
	}
}

// EnvironmentStatus describes the certificate of an environment, or returns nil.
func EnvironmentStatus(e *service.Environment, now time.Time) *Status {
	if e.Certificate == nil {
		return nil
	}
	s := &Status{ID: state.CertificateID{Environment: e.Name, Name: "*." + e.Domain}, Source: Environment}
	s.describe(&state.KeyPair{Names: e.Certificate.Names, NotAfter: e.Certificate.NotAfter}, now)
	return s
}

// Name is a public name of a service, and how it is served.
type Name struct {
	state.PublicName
	// Serving is the certificate that clients get, and Ordered the automatic one that the name needs.
	// Either may be nil, and they may be the same.
	Serving, Ordered *Status
	// Problem is why the name has no certificate and will get none, although the service file asks for one.
	Problem string
}

// NamesOf describes the public names of a service.
func NamesOf(v *state.View, s *service.Service, now time.Time) (names []Name) {
	h := state.HTTPSOf(v)
	for _, public := range h.Names(s, now) {
		n := Name{PublicName: public}
		if n.Order {
			n.Ordered = StatusOf(h, state.CertificateID{Tenant: s.Tenant, Environment: s.Key.Environment, Name: n.Host}, true, now)
		}
		switch {
		case n.Shared:
			n.Serving = EnvironmentStatus(v.Environment(s.Key.Environment), now)
		case n.Certificate != nil && n.Order && !n.Certificate.ID.Uploaded:
			n.Serving = n.Ordered
		case n.Certificate != nil:
			n.Serving = StatusOf(h, n.Certificate.ID, false, now)
		case n.TLS != nil && !n.Order && !n.External:
			n.Problem = cmp.Or(n.Obstacle, "no certificate covers it; upload one with `slipway certificate add`")
		}
		names = append(names, n)
	}
	return names
}

// Warning says what is wrong with a certificate, or returns "".
func (s *Status) Warning() string {
	ends := s.NotAfter.UTC().Format(time.DateOnly)
	text := map[string]string{
		Pending: "is not issued yet", Failed: "could not be issued", Valid: "could not be renewed",
		Expiring: "expires on " + ends, Expired: "expired on " + ends,
	}[s.State]
	switch {
	case s.Problem != "":
		text += ": " + s.Problem
	case s.State == Valid:
		return ""
	case s.State == Pending:
		text += "; that usually takes a few seconds"
	case s.Source == Uploaded:
		text += "; replace it with `slipway certificate add`"
	case s.Source == Environment:
		text += "; an administrator can replace it with `slipway env set " + s.ID.Environment + " --tls-cert`"
	}
	if s.Problem != "" && !s.NextOrder.IsZero() {
		text += "; the next attempt is at " + s.NextOrder.UTC().Format("2006-01-02 15:04 UTC")
	}
	if s.CanRetry && s.ID.Tenant != "" {
		text += fmt.Sprintf(", or after `slipway certificate retry %s %s`", s.ID.Environment, s.ID.Name)
	}
	return "the certificate for " + s.ID.Name + " " + text
}

// Warnings says why clients cannot reach a service over HTTPS, or soon will not.
func Warnings(v *state.View, s *service.Service, now time.Time) (warnings []string) {
	names := NamesOf(v, s, now)
	for i, n := range names {
		// The default name matters less to a service that has names of its own.
		if n.Problem != "" && (i > 0 || len(names) == 1) {
			warnings = append(warnings, fmt.Sprintf("the name %s has no HTTPS: %s", n.Host, n.Problem))
		}
		if n.Serving != nil && n.Serving.Source == Automatic && n.Obstacle != "" {
			warnings = append(warnings, fmt.Sprintf("the certificate for %s will not be renewed: %s", n.Host, n.Obstacle))
		}
		if n.External {
			warnings = append(warnings, externalWarnings(v.Environment(s.Key.Environment), n)...)
			continue
		}
		for _, c := range []*Status{n.Serving, n.Ordered} {
			if c != nil && c.Warning() != "" {
				warnings = append(warnings, c.Warning())
			}
		}
	}
	return warnings
}

// externalWarnings reports a name that expects a certificate from Slipway, which clients of a load balancer never get.
// The load balancer is assumed to have one for the environment's domain.
func externalWarnings(e *service.Environment, n Name) []string {
	automatic := n.TLS != nil && n.TLS.Auto
	uploaded := n.Certificate != nil && n.Certificate.ID.Uploaded
	expectsOne := automatic || uploaded
	if !expectsOne || service.Covers([]string{"*." + e.Domain}, n.Host) {
		return nil
	}
	return []string{fmt.Sprintf("the load balancer of environment %s terminates TLS, so `tls: auto` and uploaded certificates have no effect for %s; "+
		"ask an administrator to add a certificate to the load balancer, and set `tls: provided`", e.Name, n.Host)}
}

// Coordinators describes the automatic certificates of the coordinators.
func Coordinators(v *state.View, now time.Time) (all []*Status) {
	h := state.HTTPSOf(v)
	for _, id := range h.Wanted("", now) {
		all = append(all, StatusOf(h, id, true, now))
	}
	return all
}

// InUse describes each certificate that the coordinators or the names of services use or wait for.
func InUse(v *state.View, now time.Time) []*Status {
	all := Coordinators(v, now)
	seen := map[state.CertificateID]bool{}
	add := func(c *Status) {
		if c != nil && !seen[c.ID] {
			seen[c.ID] = true
			all = append(all, c)
		}
	}
	for _, s := range v.Services() {
		for _, n := range NamesOf(v, s, now) {
			add(n.Serving)
			add(n.Ordered)
		}
	}
	return all
}
