package join

import (
	"context"
	"encoding/json"
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/cluster/preflight"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

func (s *Service) servePreflight(w http.ResponseWriter, r *http.Request) {
	var req preflight.Request
	err := json.NewDecoder(http.MaxBytesReader(w, r.Body, maxMessage)).Decode(&req)
	if err != nil {
		preflight.WriteError(w, ci.Errorf(ci.Invalid, "cannot read the request: %w", err))
		return
	}
	res, err := s.preflight(r.Context(), req)
	if err != nil {
		if ci.KindOf(err) == ci.Forbidden {
			s.refused(r.Context(), &pb.JoinRequest{Token: req.Token}, err)
		}
		preflight.WriteError(w, err)
		return
	}
	_ = json.NewEncoder(w).Encode(res) // the client may be gone
}

func (s *Service) preflight(ctx context.Context, req preflight.Request) (*preflight.Response, error) {
	token, err := s.coordinatorToken(ctx, req)
	if err != nil {
		return nil, err
	}
	if req.Probe != nil {
		return &preflight.Response{Unreachable: req.Probe.Run(ctx)}, nil
	}
	kit, err := s.cfg.Kit(pki.RoleCoordinator)
	if err != nil {
		return nil, err
	}
	_, err = s.cfg.Proposer.Propose(ctx, state.Command{Actor: ci.System, Op: &state.RecordPreflight{Token: string(token.ID), From: callerOf(ctx)}})
	if err != nil {
		return nil, err
	}
	res := &preflight.Response{
		Cluster: s.cfg.Authority.Cluster(), Store: kit.Store, Settings: s.cfg.SharedSettings,
		GossipKey: kit.GossipKey, OtherGossipKey: kit.OtherKey,
	}
	for i, c := range kit.Coordinators {
		res.Coordinators = append(res.Coordinators, preflight.Coordinator{Node: c.Address, Gossip: kit.Seeds[i]})
	}
	return res, nil
}

// coordinatorToken returns the request's token if it would admit the caller as a coordinator.
// The response has credentials, so nothing less is accepted.
func (s *Service) coordinatorToken(ctx context.Context, req preflight.Request) (*ci.JoinToken, error) {
	err := s.able()
	if err != nil {
		return nil, err
	}
	secret, err := pki.ParseJoinToken(req.Token)
	if err != nil {
		return nil, err
	}
	if !s.cfg.Authority.Trusts(secret.Pin) {
		return nil, errOtherCluster()
	}
	err = s.known(ctx, secret, ci.NodeCoordinator)
	if err != nil {
		return nil, err
	}
	v := s.cfg.Store.View()
	token, err := v.JoinTokenFor(secret.Hash(), ci.NodeCoordinator)
	if err != nil || token.Left > 0 {
		return token, err
	}
	key, err := pki.KeyHash(req.CSR)
	if err == nil {
		node := v.NodeByKey(token.ID, key)
		if node != nil && node.Removed == nil {
			return token, nil
		}
	}
	return nil, ci.FieldErrorf(ci.Forbidden, "token", "this join token is used up: create another with `slipway cluster token create`")
}

func errOtherCluster() error {
	return ci.FieldErrorf(ci.Forbidden, "token", "this join token is for another cluster, or was created before the CA was replaced: create another")
}
