package dispatch

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/withheld"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// refusalLogInterval is the minimum time between two log lines about one refused agent, which retries every few seconds.
const refusalLogInterval = 10 * time.Minute

// refuseTooOld logs and returns the refusal of an agent that is older than 0.8.0.
//
// Every release logs an error of this kind and tries again, so the host keeps its identity, its services and its proxy.
// The fields that end a session would make the agent exit, and some would make it stop its steps.
func (s *Service) refuseTooOld(ctx context.Context, a *ci.Agent) error {
	err := ci.FieldErrorf(ci.Unsupported, "version", "agent %s (%s) %s", a.ID, a.Name, withheld.TooOld(a))
	if s.refusals.allow(a.ID, refusalLogInterval) {
		s.cfg.Log.ErrorContext(ctx, "refused an agent that is too old", "agent", a.ID, "name", a.Name, "version", a.Version, "error", err)
	}
	return err
}

// checkResumed makes an old agent register again, and so get the refusal. Such an agent resumes the session that it has
// opened before the coordinators were upgraded.
//
// The stored capabilities alone do not decide, because an older coordinator has stored only those that it knew.
func checkResumed(stored *ci.Agent, req *pb.HeartbeatRequest) error {
	if !stored.TooOld() {
		return nil
	}
	sender := ci.Agent{Capabilities: wire.CapabilitiesFrom(req.GetCapabilities())}
	if !sender.TooOld() {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, FieldSession, "agent %s (%s) must register again, because the coordinators were upgraded", stored.ID, stored.Name)
}
