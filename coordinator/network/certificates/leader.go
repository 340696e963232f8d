// Package certificates orders and renews certificates by ACME, checks uploaded ones, and reports their status.
// The state decides which names need a certificate and when an order may start.
package certificates

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// settleTime lets a new name reach all hosts before the CA calls one of them.
	settleTime = 2 * time.Second
	// sweepEvery finds what only the passing of time causes, such as a provided certificate that starts to expire.
	sweepEvery = 10 * time.Minute
	// keepFailed keeps the backoff of a name that was removed, in case the next deployment adds it again.
	keepFailed = time.Hour
)

// Source is the replicated state.
type Source interface {
	View() *state.View
	Watch() *state.Watcher
}

// Vault encrypts private keys like secrets.
type Vault interface {
	Seal(ctx context.Context, tenant ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error)
	Open(ctx context.Context, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error)
}

// Leader keeps the automatic certificates current. Tenants take turns, with one order each.
type Leader struct {
	Source   Source
	Proposer state.Proposer
	Vault    Vault
	Log      *slog.Logger

	// order is obtain, except in tests.
	order func(context.Context, *state.ACME, state.CertificateID) (_ *state.KeyPair, retryAfter time.Duration, _ error)
	// advice is renewalInfo, except in tests.
	advice func(context.Context, *state.ACME, *state.KeyPair) (acme.RenewalInfo, error)

	mu sync.Mutex
	// wantedSince is when this term first saw each certificate that a tenant needs.
	wantedSince map[ci.TenantID]map[state.CertificateID]time.Time
	rechecks    map[ci.TenantID]map[state.CertificateID]recheck
}

// Run works until ctx ends. It runs on the leader only.
func (l *Leader) Run(ctx context.Context, loops *reconcile.Monitor) error {
	if l.order == nil {
		l.order = l.obtain
		l.advice = renewalInfo
	}
	l.rechecks = map[ci.TenantID]map[state.CertificateID]recheck{}
	l.wantedSince = map[ci.TenantID]map[state.CertificateID]time.Time{}
	w := l.Source.Watch()
	defer w.Close()
	var queue *reconcile.Queue[ci.TenantID]
	queue = reconcile.New(reconcile.Config[ci.TenantID]{
		Name: "certificates", Warning: "cannot record the state of a certificate; retrying", Log: l.Log, Workers: 4,
		Changed: w.C(), Enqueue: func() { l.enqueue(queue, w.Changed()) },
		SweepEvery: sweepEvery, Sweep: func() { l.enqueue(queue, state.Changes{All: true}) },
		Reconcile: l.reconcile,
	})
	return queue.Run(ctx, loops)
}

// enqueue adds the tenants that a change concerns. The empty tenant stands for the coordinators.
func (l *Leader) enqueue(queue *reconcile.Queue[ci.TenantID], c state.Changes) {
	v := l.Source.View()
	if c.All || slices.ContainsFunc(c.Tables, func(table string) bool {
		return table == state.CertificatesTable || table == state.ACMETable || table == state.EnvironmentsTable
	}) {
		queue.Add("")
		for _, t := range v.Tenants() {
			queue.Add(t.ID)
		}
	}
	if state.HTTPSOf(v).ACME() == nil {
		return
	}
	for _, key := range c.Services {
		if s := v.Service(key); s != nil {
			queue.Add(s.Tenant)
		}
	}
}

// reconcile places the tenant's order that is due first.
func (l *Leader) reconcile(ctx context.Context, tenant ci.TenantID) (reconcile.Result, error) {
	v, now := l.Source.View(), time.Now()
	h := state.HTTPSOf(v)
	wanted := h.Wanted(tenant, now)
	for _, op := range upkeep(h.Certificates(tenant), wanted, v.Clock().Settled(now)) {
		if err := l.propose(ctx, op); err != nil {
			return reconcile.Done, err
		}
	}
	var next state.CertificateID
	var due time.Time
	since := l.observe(tenant, wanted, now)
	for _, id := range wanted {
		at, _ := nextOrder(h, id, now)
		if settled := since[id].Add(settleTime); at.Before(settled) {
			at = settled
		}
		if due.IsZero() || at.Before(due) {
			next, due = id, at
		}
	}
	if due.IsZero() {
		return reconcile.Done, nil
	}
	if due.After(now) {
		askAt := l.followAdvice(ctx, h, tenant, wanted)
		if !askAt.IsZero() && askAt.Before(due) {
			due = askAt
		}
		return reconcile.After(max(time.Until(due), 0)), nil
	}
	if err := l.propose(ctx, &state.StartCertificateOrder{ID: next}); err != nil {
		return reconcile.Done, err
	}
	result := &state.FinishCertificateOrder{ID: next, Directory: h.ACME().Directory}
	if DomainBudget(h.ACME()) > 0 {
		result.Domain = registeredDomain(next.Name)
	}
	var err error
	if result.Pair, result.RetryAfter, err = l.order(ctx, h.ACME(), next); ctx.Err() != nil {
		return reconcile.Done, ctx.Err()
	} else if err != nil {
		result.Error = err.Error()
		l.Log.WarnContext(ctx, "cannot obtain a certificate", "tenant", tenant, "certificate", next.String(), "error", err)
	}
	return reconcile.After(0), l.propose(ctx, result)
}

// observe returns since when each of a tenant's certificates has been wanted.
func (l *Leader) observe(tenant ci.TenantID, wanted []state.CertificateID, now time.Time) map[state.CertificateID]time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	since := map[state.CertificateID]time.Time{}
	for _, id := range wanted {
		if since[id] = l.wantedSince[tenant][id]; since[id].IsZero() {
			since[id] = now
		}
	}
	l.wantedSince[tenant] = since
	return since
}

// upkeep announces the uploads that are expiring, and removes the automatic certificates that are of no more use.
// One that is not wanted stays while it is valid, so a name that comes back needs no order.
func upkeep(all []*state.Certificate, wanted []state.CertificateID, now time.Time) (ops []state.Op) {
	for _, c := range all {
		switch {
		case c.ID.Uploaded:
			if !c.Warned && now.After(c.Pair.ExpiringAt()) {
				ops = append(ops, &state.WarnCertificate{ID: c.ID, Fingerprint: c.Pair.Fingerprint})
			}
		case slices.Contains(wanted, c.ID), c.Pair != nil && now.Before(c.Pair.NotAfter), now.Before(c.RetryAt.Add(keepFailed)):
		default:
			ops = append(ops, &state.RemoveCertificate{ID: c.ID})
		}
	}
	return ops
}

func (l *Leader) propose(ctx context.Context, op state.Op) error {
	_, err := l.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: op})
	return err
}
