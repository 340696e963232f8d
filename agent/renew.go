package agent

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

// The agent renews its certificate shortly after half of its lifetime, saves it, and presents it from the
// next handshake on. Failures are retried with backoff, and logged as warnings in the last quarter of the
// lifetime. If the certificate expires, the agent rejoins. It also replaces a certificate that is not valid yet,
// because it was issued while the clocks were ahead.

// renewTimeout limits one renewal request.
const renewTimeout = 30 * time.Second

// Expired returns the error for an expired agent certificate, including the remedy.
func Expired(end time.Time) error {
	return ci.Errorf(ci.Unauthenticated,
		"this agent's certificate expired at %s: start the agent, which then rejoins; if the cluster refuses it, use `slipway agent join` with a new token",
		end.UTC().Format(time.RFC3339))
}

// renewalDelay returns the time until the next renewal, given the number of failed tries.
func renewalDelay(began, end, now time.Time, tries int) time.Duration {
	lifetime := end.Sub(began)
	if tries > 0 {
		// Retry quickly at first to ride out a leader change, then back off so that the fleet does not flood
		// the coordinators during a long outage.
		return retry.Backoff{Initial: time.Second, Max: min(lifetime/100+time.Second, time.Second<<16)}.Delay(tries - 1)
	}
	half := began.Add(lifetime/2 + time.Duration(rand.Int64N(int64(lifetime/20)+1)))
	return max(half.Sub(now), 0)
}

// renew keeps the certificate valid until ctx ends. It does nothing for an agent without node credentials.
func (a *agent) renew(ctx context.Context) error {
	if a.cfg.Kit == nil {
		return nil
	}
	began, tries := a.cfg.Identity.NotBefore(), 0
	for {
		end, now := a.cfg.Identity.NotAfter(), wallNow()
		expiry := time.Now().Add(end.Sub(now)) // on the monotonic clock
		if !sleepUntilOr(ctx, now.Add(min(renewalDelay(began, end, now, tries), end.Sub(now))), a.notValidYet) {
			return nil
		}
		if a.expired() || a.notValidYet() {
			if err := a.rejoin(ctx, expiry); err != nil {
				return err
			}
			began, tries = wallNow(), 0
			continue
		}
		// A renewal waits for a session, which cannot be opened after the expiry.
		valid, cancel := context.WithTimeout(ctx, time.Until(a.cfg.Identity.NotAfter()))
		err := a.renewOnce(valid)
		cancel()
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			a.cfg.Log.Info("the certificate was renewed", "until", a.cfg.Identity.NotAfter())
			began, tries = wallNow(), 0
			continue
		}
		tries++
		log := a.cfg.Log.Info
		if left := time.Until(end); left < end.Sub(began)/4 {
			log = a.cfg.Log.Warn
		}
		log("cannot renew the certificate; trying again", "ends", end, "error", err)
	}
}

// wallNow returns the current time without a monotonic reading. Certificates expire by the wall clock,
// whereas the monotonic clock stops while the host is suspended.
func wallNow() time.Time { return time.Now().Round(0) }

// wallClockPoll is the longest delay of an overdue renewal after the host resumes, or its clock is set.
const wallClockPoll = 5 * time.Second

// sleepUntil waits until a wall clock time, and returns false if ctx ends first. It polls because timers stop
// while the host is suspended. Setting the clock back does not extend the wait.
func sleepUntil(ctx context.Context, until time.Time) bool {
	return sleepUntilOr(ctx, until, func() bool { return false })
}

// sleepUntilOr is sleepUntil that also returns as soon as a poll finds done.
func sleepUntilOr(ctx context.Context, until time.Time, done func() bool) bool {
	began, total := time.Now(), until.Sub(wallNow())
	for !done() {
		left := min(until.Sub(wallNow()), total-time.Since(began))
		if !retry.Pause(ctx, min(left, wallClockPoll)) {
			return false
		}
		if left <= wallClockPoll {
			break
		}
	}
	return true
}

// renewOnce requests a certificate for a new key and installs it.
func (a *agent) renewOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewTimeout)
	defer cancel()
	req, err := pki.NewRequest()
	if err != nil {
		return err
	}
	creds, err := a.session.Renew(ctx, req)
	if err != nil {
		return err
	}
	return a.install(ctx, creds)
}

// install starts using new node credentials, and saves them.
func (a *agent) install(ctx context.Context, creds *join.Kit) error {
	if err := a.cfg.Identity.Replace(creds.Bundle); err != nil {
		return err
	}
	if err := a.gossip.UseKeys(creds.GossipKey, creds.OtherKey); err != nil {
		return err
	}
	if err := a.member.setCredentials(creds); err != nil {
		return err
	}
	a.confirm(ctx) // first, because a change of store restarts the agent
	a.observeStore(creds.Store.Mark())
	return nil
}
