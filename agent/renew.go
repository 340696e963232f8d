package agent

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/slipway-ci/slipway/internal/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/join"
	"github.com/slipway-ci/slipway/shared/pki"
)

// renewal keeps the agent's certificate good:
//
//	half of its life, and a little ──> Renew ──ok──> kept on disk, shown from the next handshake on
//	        ^                            └─fails──> again soon, told from a quarter of its life on
//	        └──────────────────────────────────────┘
//	its end ──> rejoin

// renewWithin bounds one try.
const renewWithin = 30 * time.Second

// Expired is the error of an agent whose certificate has ended, and what to do.
func Expired(end time.Time) error {
	return ci.Errorf(ci.Unauthenticated,
		"this agent's certificate expired at %s: start the agent, which then rejoins; if the cluster refuses it, use `slipway agent join` with a new token",
		end.UTC().Format(time.RFC3339))
}

// due is how long to wait until the next try to renew a certificate.
func due(began, end, now time.Time, tries int) time.Duration {
	life := end.Sub(began)
	if tries > 0 {
		// Soon at first, so that a leader that changes costs nothing; a coordinator
		// that has a day to come back is not asked by everyone every second.
		return retry.Backoff{Initial: time.Second, Max: min(life/100+time.Second, time.Second<<16)}.Delay(tries - 1)
	}
	half := began.Add(life/2 + time.Duration(rand.Int64N(int64(life/20)+1)))
	return max(half.Sub(now), 0)
}

// renew runs until ctx ends. An agent without a kit has nobody to renew it.
func (a *agent) renew(ctx context.Context) error {
	if a.cfg.Kit == nil {
		return nil
	}
	began, tries := a.cfg.Identity.NotBefore(), 0
	for {
		end, now := a.cfg.Identity.NotAfter(), wall()
		if !awake(ctx, now.Add(min(due(began, end, now, tries), end.Sub(now)))) {
			return nil
		}
		if a.expired() {
			if err := a.rejoin(ctx); err != nil {
				return err
			}
			began, tries = wall(), 0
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
			began, tries = wall(), 0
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

// wall is the time by the clock that certificates go by. What time.Now returns is compared
// by another one, which stands still while the host sleeps.
func wall() time.Time { return time.Now().Round(0) }

// wakeLook is the longest that a certificate may wait for its renewal once the host wakes.
const wakeLook = time.Minute

// awake waits until a moment of the wall clock, or returns false when ctx ends: timers
// stand still while the host sleeps, too. A clock that is put back, after it was wrong for a
// while, makes it no longer than it seemed at first.
func awake(ctx context.Context, until time.Time) bool {
	began, whole := time.Now(), until.Sub(wall())
	for {
		left := min(until.Sub(wall()), whole-time.Since(began))
		if !retry.Pause(ctx, min(left, wakeLook)) {
			return false
		}
		if left <= wakeLook {
			return true
		}
	}
}

// renewOnce asks for a certificate for a new key.
func (a *agent) renewOnce(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, renewWithin)
	defer cancel()
	req, err := pki.NewRequest()
	if err != nil {
		return err
	}
	kit, err := a.session.Renew(ctx, req)
	if err != nil {
		return err
	}
	return a.install(ctx, kit)
}

// install starts using new node credentials, and saves them.
func (a *agent) install(ctx context.Context, kit *join.Kit) error {
	if err := a.cfg.Identity.Replace(kit.Bundle); err != nil {
		return err
	}
	if err := a.gossip.UseKeys(kit.GossipKey, kit.OtherKey); err != nil {
		return err
	}
	if err := a.member.renewed(kit); err != nil {
		return err
	}
	a.confirm(ctx) // first, because a change of store restarts the agent
	a.storeIs(kit.Store.Mark())
	return nil
}
