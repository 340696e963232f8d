package api

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// ownershipService serves OwnershipService.
type ownershipService struct{ a *API }

// ListOwned lists what a tenant's guarded services own.
func (s ownershipService) ListOwned(ctx context.Context, req *pb.ListOwnedRequest) (*pb.ListOwnedResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	res := &pb.ListOwnedResponse{}
	for _, name := range v.ServiceNames(tenant.ID) {
		for _, e := range v.Environments() {
			res.Owned = append(res.Owned, ownedMessages(v, service.Key{Environment: e.Name, Service: name})...)
		}
	}
	return res, nil
}

func ownedMessages(v *state.View, k service.Key) (list []*pb.Owned) {
	owned, inUse := state.OwnedBy(v, k)
	for _, o := range owned {
		list = append(list, &pb.Owned{Environment: k.Environment, Service: k.Service, Kind: o.Kind, Name: o.Name, InUse: slices.Contains(inUse, o)})
	}
	return list
}

// ReleaseOwned ends a service's ownership of what it no longer uses.
func (s ownershipService) ReleaseOwned(ctx context.Context, req *pb.ReleaseOwnedRequest) (*pb.ReleaseOwnedResponse, error) {
	v := s.a.cfg.Store.View()
	name, _, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	op := &state.ReleaseOwned{Key: service.Key{Environment: req.GetEnvironment(), Service: name}}
	res := &pb.ReleaseOwnedResponse{}
	for _, o := range ownedMessages(v, op.Key) {
		named := o.GetName() == req.GetName() || (req.GetName() == "" && !o.GetInUse())
		if named && (req.GetKind() == "" || req.GetKind() == o.GetKind()) {
			op.Owned = append(op.Owned, state.Owned{Kind: o.GetKind(), Name: o.GetName()})
			res.Released = append(res.Released, o)
		}
	}
	if len(op.Owned) == 0 {
		return nil, ci.FieldErrorf(ci.NotFound, "name", "%s has nothing of that kind to release; see `slipway ownership ls`", ci.Cut(op.Key.String(), 200))
	}
	return res, s.a.propose(ctx, "", op)
}

// AssignTag makes a link the owner of a protected tag.
func (s ownershipService) AssignTag(ctx context.Context, req *pb.AssignTagRequest) (*pb.AssignTagResponse, error) {
	tenant, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	link, err := s.a.findLink(ctx, tenant.ID, req)
	if err != nil {
		return nil, err
	}
	if link == nil {
		return nil, ci.FieldErrorf(ci.Invalid, "repo", "name the linked repository that the tag belongs to; `slipway repo ls` lists them")
	}
	tag, err := s.a.cfg.Images.TagName(tenant.ID, req.GetTag())
	if err != nil {
		return nil, err
	}
	return &pb.AssignTagResponse{Tag: tag, Repo: link.String()}, s.a.propose(ctx, "", &state.AssignTag{Tag: tag, Repo: link.ID})
}
