package agent

import (
	"context"
	"errors"
	"math/rand/v2"
	"time"

	"github.com/slipway-ci/slipway/agent/fleet/session"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/join"
)

const (
	// maxRejoinPause is the longest pause between tries while no coordinator answers.
	maxRejoinPause = 30 * time.Second
	// refusedPause is the pause after a refusal, which a change of rejoin_window may lift.
	refusedPause = 5 * time.Minute
	// confirmTimeout limits a confirmation, which delays the renewal's caller.
	confirmTimeout = 5 * time.Second
)

func (a *agent) expired() bool { return wallNow().After(a.cfg.Identity.NotAfter()) }

func (a *agent) notValidYet() bool { return wallNow().Before(a.cfg.Identity.NotBefore()) }

func (a *agent) valid() bool { return !a.expired() && !a.notValidYet() }

// rejoin replaces a certificate that is not valid, and returns once there is a valid one or ctx has ended.
//
// A refusal is returned only if nothing runs on the host, because steps and services need their agent even without
// a cluster, and only from expiry on. That is the certificate's end on the monotonic clock: before it, the wall clock
// may be wrong.
func (a *agent) rejoin(ctx context.Context, expiry time.Time) error {
	for tries := 0; !a.valid(); tries++ {
		err := a.replaceCertificate(ctx)
		pause := retry.Backoff{Initial: time.Second, Max: maxRejoinPause}.Delay(tries)
		switch {
		case ctx.Err() != nil:
			return nil
		case err == nil:
			a.cfg.Log.Info("the agent has rejoined with a new certificate", "until", a.cfg.Identity.NotAfter())
			return nil
		case ci.KindOf(err) != ci.Forbidden:
			a.cfg.Log.Warn(a.certificateProblem()+", and the agent cannot rejoin yet; trying again", "error", err)
		case time.Now().Before(expiry):
			a.cfg.Log.Error(a.certificateProblem()+" by this host's clock, which has jumped, and the cluster refuses to replace it", "error", err)
			pause = refusedPause
		case !HostsServices(a.cfg.Dir) && len(a.sup.Attempts()) == 0:
			return err
		default:
			a.cfg.Log.Error("the cluster refuses this agent, which keeps running for its steps and services", "error", err)
			pause = refusedPause
		}
		if !sleepUntilOr(ctx, wallNow().Add(pause/2+rand.N(pause/2)), a.valid) {
			return nil
		}
	}
	return nil
}

func (a *agent) certificateProblem() string {
	if a.notValidYet() {
		return "the certificate is not valid yet"
	}
	return "the certificate has expired"
}

// replaceCertificate renews a certificate that is not valid yet over a session that is still open, and otherwise rejoins.
func (a *agent) replaceCertificate(ctx context.Context) error {
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if a.notValidYet() && a.session.Connected(wait) == nil {
		return a.renewOnce(ctx)
	}
	return a.rejoinOnce(ctx)
}

func (a *agent) rejoinOnce(ctx context.Context) error {
	var creds *join.Kit
	err := askCoordinators(a.knownCoordinators(), func(address string) (err error) {
		creds, err = join.Rejoin(ctx, address, a.cfg.Identity)
		return err
	})
	if err != nil {
		return err
	}
	return a.install(ctx, creds)
}

// confirm keeps copies of this agent's older certificates from rejoining. The next renewal makes
// up for a failure.
func (a *agent) confirm(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	err := askCoordinators(a.knownCoordinators(), func(address string) error { return join.Confirm(ctx, address, a.cfg.Identity) })
	if err != nil {
		a.cfg.Log.Info("cannot confirm the new certificate; the previous one can rejoin until the next renewal", "error", err)
	}
}

// askCoordinators calls the coordinators, nearest first, until one succeeds or refuses.
func askCoordinators(all []session.Coordinator, call func(address string) error) error {
	if len(all) == 0 {
		return ci.Errorf(ci.Unavailable, "no coordinator is known: set coordinators or seeds in agent.yaml")
	}
	var failures []error
	for _, address := range nearestFirst(all) {
		err := call(address)
		if err == nil || ci.KindOf(err) == ci.Forbidden {
			return err
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}
