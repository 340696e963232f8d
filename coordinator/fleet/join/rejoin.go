package join

import (
	"context"
	"crypto/x509"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// DefaultRejoinWindow is how long after its certificate's expiry an agent may rejoin. With the
// longest certificates it still ends before the state forgets a silent agent, after 21 days.
const DefaultRejoinWindow = 14 * 24 * time.Hour

// chainKey is the context key of the unverified certificates from the caller's handshake.
type chainKey struct{}

// rejoinService serves RejoinService.
type rejoinService struct{ *Service }

// Rejoin issues node credentials to an agent that presented an expired certificate.
func (s rejoinService) Rejoin(ctx context.Context, req *pb.RejoinRequest) (*pb.RejoinResponse, error) {
	cert, err := s.certificate(ctx)
	if err != nil {
		return nil, s.refuse(ctx, "address "+callerOf(ctx), err)
	}
	if _, err := pki.KeyHash(req.GetCsr()); err != nil {
		return nil, err
	}
	err = s.checkClock(cert)
	if err != nil {
		return nil, err
	}
	op := &state.RejoinAgent{ID: cert.NodeID, Issued: cert.Issued, Expires: cert.Expires, Window: s.cfg.RejoinWindow, From: callerOf(ctx)}
	if err := s.propose(ctx, cert, op); err != nil {
		return nil, s.refuse(ctx, "agent "+cert.NodeID, err)
	}
	kit, err := s.kit(pki.RoleAgent, cert.NodeID, req.GetCsr())
	if err != nil {
		return nil, err
	}
	s.cfg.Log.InfoContext(ctx, "an agent has rejoined", "agent", cert.NodeID, "expired", cert.Expires, "from", callerOf(ctx))
	return &pb.RejoinResponse{Kit: kit}, nil
}

// checkClock postpones a refusal that only a recent jump of the clock causes, because a refused agent exits.
func (s rejoinService) checkClock(cert pki.AgentCertificate) error {
	now, end := time.Now(), cert.Expires.Add(s.cfg.RejoinWindow)
	settled := s.cfg.Store.View().Clock().Settled(now)
	if s.cfg.RejoinWindow <= 0 || !now.After(end) || settled.After(end) {
		return nil
	}
	return ci.Errorf(ci.Unavailable, "agent %s cannot rejoin: its rejoin_window ended at %s, but the coordinator's clock has just jumped by %s; "+
		"correct the clock, or after an outage raise rejoin_window on the coordinators",
		cert.NodeID, end.UTC().Format(time.RFC3339), now.Sub(settled).Round(time.Second))
}

// ConfirmCertificate records the valid certificate that an agent presented.
func (s rejoinService) ConfirmCertificate(ctx context.Context, _ *pb.ConfirmCertificateRequest) (*pb.ConfirmCertificateResponse, error) {
	cert, err := s.certificate(ctx)
	if err != nil {
		return nil, err
	}
	if time.Now().After(cert.Expires) {
		return nil, ci.Errorf(ci.Forbidden, "cannot confirm an expired certificate: rejoin first")
	}
	v := s.cfg.Store.View()
	if err := v.Removed(cert.NodeID); err != nil {
		return nil, err
	}
	return &pb.ConfirmCertificateResponse{}, s.propose(ctx, cert, &state.ConfirmCertificate{ID: cert.NodeID, Issued: cert.Issued})
}

// certificate verifies the caller's certificate, except for its expiry.
func (s rejoinService) certificate(ctx context.Context) (pki.AgentCertificate, error) {
	if err := s.able(); err != nil {
		return pki.AgentCertificate{}, err
	}
	chain, _ := ctx.Value(chainKey{}).([]*x509.Certificate)
	cert, err := s.cfg.Authority.VerifyAgent(chain)
	if err != nil {
		return cert, ci.Errorf(ci.Forbidden,
			"%w; join this host with `slipway agent join` and a new token, and `slipway agent remove` its old ID if it is still listed", err)
	}
	return cert, nil
}

func (s rejoinService) propose(ctx context.Context, cert pki.AgentCertificate, op state.Op) error {
	_, err := s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.Actor{Kind: ci.ActorAgent, Name: cert.NodeID}, Op: op})
	return err
}

// refuse reports err if it is a refusal, and returns it.
func (s rejoinService) refuse(ctx context.Context, principal string, err error) error {
	if ci.KindOf(err) == ci.Forbidden && s.cfg.RejoinRefused != nil {
		s.cfg.RejoinRefused(ctx, principal, err.Error()+" (from "+callerOf(ctx)+")")
	}
	return err
}
