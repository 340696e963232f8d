package api

import (
	"cmp"
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// variableService serves VariableService. A variable can change what a protected run
// builds, so the permission table lets only a tenant's admins write one.
type variableService struct{ a *API }

// SetVariable stores a variable.
func (s variableService) SetVariable(ctx context.Context, req *pb.SetVariableRequest) (*pb.SetVariableResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	name, err := ci.VariableName(req.GetName())
	if err != nil {
		return nil, err
	}
	if err := ci.CheckVariableValue(req.GetValue()); err != nil {
		return nil, err
	}
	link, err := s.a.findLink(ctx, tenant.ID, req)
	if err != nil {
		return nil, err
	}
	defer s.a.editing.lock("variable", string(tenant.ID), name)()
	var current *pb.Variable
	old := state.VariablesOf(s.a.cfg.Store.View()).OfLink(tenant.ID, name, link.Key())
	if old != nil {
		current = variableMessage(old)
	}
	settingsOf := func(m *pb.Variable) *pb.SetVariableRequest { return &pb.SetVariableRequest{Value: m.GetValue()} }
	what := "variable " + name
	err = cmp.Or(checkNew(req.GetCreateOnly(), old != nil, what), mergeEdit(req, req.GetBase(), current, settingsOf, what))
	if err != nil {
		return nil, err
	}
	op := &state.SetVariable{Tenant: tenant.ID, Key: name, Value: req.GetValue(), Link: link.Key()}
	if link != nil {
		op.Repo = link.String()
	}
	changed, err := s.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	stored := state.VariablesOf(s.a.cfg.Store.View()).OfLink(tenant.ID, name, op.Link)
	if stored == nil {
		return nil, ci.Errorf(ci.Conflict, "variable %s was stored and has since been removed", name)
	}
	return &pb.SetVariableResponse{Variable: variableMessage(stored), Changed: changed}, nil
}

// ListVariables lists a tenant's variables.
func (s variableService) ListVariables(ctx context.Context, req *pb.ListVariablesRequest) (*pb.ListVariablesResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res := &pb.ListVariablesResponse{}
	for _, v := range state.VariablesOf(s.a.cfg.Store.View()).List(tenant.ID) {
		res.Variables = append(res.Variables, variableMessage(v))
	}
	return res, nil
}

// RemoveVariable removes a variable.
func (s variableService) RemoveVariable(ctx context.Context, req *pb.RemoveVariableRequest) (*pb.RemoveVariableResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	name, err := ci.VariableName(req.GetName())
	if err != nil {
		return nil, err
	}
	stored := map[string]ci.LinkKey{}
	for _, v := range state.VariablesOf(s.a.cfg.Store.View()).List(tenant.ID) {
		if v.Name == name {
			stored[v.Repo] = v.Link
		}
	}
	link, err := s.a.storedLink(ctx, tenant.ID, req, stored)
	if err != nil {
		return nil, err
	}
	defer s.a.editing.lock("variable", string(tenant.ID), name)()
	return &pb.RemoveVariableResponse{}, s.a.propose(ctx, "", &state.RemoveVariable{Tenant: tenant.ID, Key: name, Link: link})
}

func variableMessage(v *ci.Variable) *pb.Variable {
	return &pb.Variable{
		Tenant: string(v.Tenant), Name: v.Name, Value: v.Value, SetBy: v.SetBy.String(), SetAt: timestamppb.New(v.SetAt), Repo: v.Repo,
	}
}
