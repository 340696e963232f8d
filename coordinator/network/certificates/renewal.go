package certificates

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The intervals between two requests for a certificate's renewal information (RFC 9773).
const (
	defaultRecheck = 6 * time.Hour
	minRecheck     = time.Minute
	maxRecheck     = 24 * time.Hour
	failedRecheck  = time.Hour
)

// recheck is when to ask the CA again about the certificate with a fingerprint.
type recheck struct {
	fingerprint string
	at          time.Time
}

// followAdvice asks the CA about at most one of a tenant's certificates, so that a slow CA delays no order for long.
// It returns when the next request is due, or the zero time.
func (l *Leader) followAdvice(ctx context.Context, h state.HTTPS, tenant ci.TenantID, wanted []state.CertificateID) (due time.Time) {
	l.mu.Lock()
	known := l.rechecks[tenant]
	l.mu.Unlock()
	rechecks := map[state.CertificateID]recheck{}
	asked := false
	for _, id := range wanted {
		c := h.Certificate(id)
		if c == nil || c.Pair == nil || c.Attempts > 0 || c.Directory != h.ACME().Directory {
			continue
		}
		next := known[id]
		if next.fingerprint != c.Pair.Fingerprint {
			next = recheck{fingerprint: c.Pair.Fingerprint, at: time.Now()}
		}
		if !asked && !next.at.After(time.Now()) {
			asked = true
			wait := l.ask(ctx, h, c)
			next.at = time.Now().Add(wait)
		}
		rechecks[id] = next
		if due.IsZero() || next.at.Before(due) {
			due = next.at
		}
	}
	l.mu.Lock()
	l.rechecks[tenant] = rechecks
	l.mu.Unlock()
	return due
}

// ask advances a renewal that is planned after the CA's window, and returns how long that answer holds.
// The CA cannot postpone a renewal, and a failure leaves the plan as it is.
func (l *Leader) ask(ctx context.Context, h state.HTTPS, c *state.Certificate) time.Duration {
	info, err := l.advice(ctx, h.ACME(), c.Pair)
	if errors.Is(err, acme.ErrUnsupported) {
		return maxRecheck
	}
	planned, _ := h.NextOrder(c.ID, time.Now())
	if err == nil && planned.After(info.SuggestedWindow.End) {
		err = l.propose(ctx, &state.AdvanceRenewal{ID: c.ID, Fingerprint: c.Pair.Fingerprint, At: info.SelectedTime})
	}
	if err != nil {
		l.Log.WarnContext(ctx, "cannot follow the CA's renewal information", "certificate", c.ID.String(), "error", explain(err))
		return failedRecheck
	}
	return min(max(time.Until(*info.RetryAfter), minRecheck), maxRecheck)
}

// renewalInfo asks the CA when to renew a certificate. The library's own call rejects a window of one second,
// with which a CA may answer for a revoked certificate.
func renewalInfo(ctx context.Context, settings *state.ACME, pair *state.KeyPair) (info acme.RenewalInfo, _ error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	ca := dial(settings)
	defer ca.close()
	req, err := ca.renewalRequest(ctx, pair)
	if err != nil {
		return info, err
	}
	res, err := ca.HTTPClient.Do(req)
	if err != nil {
		return info, err
	}
	defer res.Body.Close()
	err = json.NewDecoder(res.Body).Decode(&info)
	window := info.SuggestedWindow
	if res.StatusCode != http.StatusOK || err != nil || !window.End.After(window.Start) {
		return info, fmt.Errorf("the CA has answered with HTTP %d and no valid window", res.StatusCode)
	}
	info.SelectedTime = window.Start.Add(rand.N(window.End.Sub(window.Start)))
	wait := defaultRecheck
	header := res.Header.Get("Retry-After")
	if header != "" {
		wait = retryAfter(header, time.Now())
	}
	info.RetryAfter = new(time.Now().Add(wait))
	return info, nil
}

func (ca *client) renewalRequest(ctx context.Context, pair *state.KeyPair) (*http.Request, error) {
	directory, err := ca.GetDirectory(ctx)
	if err != nil {
		return nil, err
	}
	if directory.RenewalInfo == "" {
		return nil, acme.ErrUnsupported
	}
	leaf, err := leafOf(pair)
	if err != nil {
		return nil, err
	}
	id, err := acme.ARIUniqueIdentifier(leaf)
	if err != nil {
		return nil, err
	}
	return http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(directory.RenewalInfo, "/")+"/"+id, nil)
}

func leafOf(pair *state.KeyPair) (*x509.Certificate, error) {
	block, _ := pem.Decode([]byte(pair.Chain))
	if block == nil {
		return nil, errors.New("the stored chain has no certificate")
	}
	return x509.ParseCertificate(block.Bytes)
}

// replaced returns the certificate that an order replaces, if the CA has issued it and wants to know.
// Let's Encrypt exempts such an order from its rate limits.
func (ca *client) replaced(ctx context.Context, old *state.Certificate) *x509.Certificate {
	if old == nil || old.Pair == nil || old.Directory != ca.Directory {
		return nil
	}
	directory, err := ca.GetDirectory(ctx)
	if err != nil || directory.RenewalInfo == "" {
		return nil
	}
	leaf, err := leafOf(old.Pair)
	if err != nil {
		return nil
	}
	return leaf
}
