package api

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// domainService serves DomainService.
type domainService struct{ a *API }

// ReserveDomain reserves a domain for a tenant.
func (s domainService) ReserveDomain(ctx context.Context, req *pb.ReserveDomainRequest) (*pb.ReserveDomainResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	domain := state.CanonicalDomain(req.GetDomain())
	defer s.a.editing.lock("domain", domain)()
	reserved := slices.ContainsFunc(s.a.cfg.Store.View().ReservedDomains(), func(d *state.ReservedDomain) bool { return d.Domain == domain })
	err = checkNew(req.GetCreateOnly(), reserved, "a reservation of "+domain)
	if err != nil {
		return nil, err
	}
	changed, err := s.a.save(ctx, &state.ReserveDomain{Domain: domain, Tenant: t.ID})
	if err != nil {
		return nil, err
	}
	return &pb.ReserveDomainResponse{Domain: &pb.ReservedDomain{Domain: domain, Tenant: string(t.ID)}, Changed: changed}, nil
}

// ReleaseDomain ends a reservation.
func (s domainService) ReleaseDomain(ctx context.Context, req *pb.ReleaseDomainRequest) (*pb.ReleaseDomainResponse, error) {
	return &pb.ReleaseDomainResponse{}, s.a.propose(ctx, "", &state.ReleaseDomain{Domain: req.GetDomain()})
}

// ListDomains lists the reservations of the caller's tenants.
func (s domainService) ListDomains(ctx context.Context, req *pb.ListDomainsRequest) (*pb.ListDomainsResponse, error) {
	in, err := s.a.tenantScope(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	res := &pb.ListDomainsResponse{}
	for _, d := range s.a.cfg.Store.View().ReservedDomains() {
		if in(d.Tenant) {
			res.Domains = append(res.Domains, &pb.ReservedDomain{Domain: d.Domain, Tenant: string(d.Tenant)})
		}
	}
	return res, nil
}
