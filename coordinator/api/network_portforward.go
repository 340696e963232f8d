package api

import (
	"cmp"
	"context"
	"math"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// forwardService serves ForwardService. A private port can give as much as a shell, so the rules are those of exec.
type forwardService struct{ consoleService }

// StartForward commits the audit entry and then opens a connection.
func (f forwardService) StartForward(ctx context.Context, req *pb.StartForwardRequest) (*pb.StartForwardResponse, error) {
	v := f.a.cfg.Store.View()
	s, err := f.findForExec(ctx, v, req)
	if err != nil {
		return nil, err
	}
	in, err := chooseInstance(v, s, strings.ToLower(req.GetInstance()), req.GetProcess())
	if err != nil {
		return nil, err
	}
	port := cmp.Or(int(req.GetPort()), v.Deployment(s.Key, in.Deployment).For(in.Process).Config.Port)
	switch {
	case port == 0:
		return nil, ci.FieldErrorf(ci.Invalid, "port", "instance %s has no port in its service file; name the port to forward", in.ID)
	case port > math.MaxUint16:
		return nil, ci.FieldErrorf(ci.Invalid, "port", "%d is not a port; use 1 to 65535", port)
	}
	res := &pb.StartForwardResponse{Instance: string(in.ID), Port: uint32(port)}
	if req.GetDryRun() {
		return res, nil
	}
	if err := f.a.claimOwnKey(ctx, keysOfSessions); err != nil {
		return nil, err
	}
	if err := f.a.propose(ctx, "", &state.RecordForward{Key: s.Key, Instance: in.ID, Port: port}); err != nil {
		return nil, err
	}
	ask := f.request(ctx, s)
	ask.Session = id.Hash(ask.Caller + " " + cmp.Or(req.GetIdempotencyKey(), id.New()))
	ask.Forward = &service.ForwardPort{Instance: in.ID, Port: uint16(port)}
	if _, err := f.ask(ctx, in.Agent, ask); err != nil {
		return nil, err
	}
	res.Session = string(in.Agent) + "." + ask.Session
	return res, nil
}

// CloseForward ends a connection.
func (f forwardService) CloseForward(ctx context.Context, req *pb.CloseForwardRequest) (*pb.CloseForwardResponse, error) {
	agent, ask, err := f.session(ctx, req)
	if err == nil {
		_, err = f.ask(ctx, agent, ask)
	}
	return &pb.CloseForwardResponse{}, err
}
