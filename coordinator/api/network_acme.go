package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/network/certificates"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// GetAcme returns the cluster's ACME account.
func (s certificateService) GetAcme(context.Context, *pb.GetAcmeRequest) (*pb.GetAcmeResponse, error) {
	return &pb.GetAcmeResponse{Acme: renderACME(s.a.cfg.Store.View())}, nil
}

// SetAcme creates or changes the cluster's ACME account. A change of only the cluster's own settings does not call the CA.
func (s certificateService) SetAcme(ctx context.Context, req *pb.SetAcmeRequest) (*pb.SetAcmeResponse, error) {
	old := state.HTTPSOf(s.a.cfg.Store.View()).ACME()
	settings := new(*cmp.Or(old, &state.ACME{WeeklyCertificates: state.DefaultWeeklyCertificates}))
	if req.Directory != nil && req.GetDirectory() != settings.Directory {
		settings.Directory, settings.CA = req.GetDirectory(), ""
	}
	settings.CA, settings.Email = *cmp.Or(req.CaPem, &settings.CA), *cmp.Or(req.Email, &settings.Email)
	if req.WeeklyCertificates != nil {
		settings.WeeklyCertificates = int(req.GetWeeklyCertificates())
	}
	if req.DomainCertificates != nil {
		settings.DomainCertificates = int(req.GetDomainCertificates())
	}
	if req.Profile != nil {
		settings.Profile = req.GetProfile()
	}
	if req.GetSetCoordinatorNames() || len(req.GetCoordinatorNames()) > 0 {
		settings.CoordinatorNames = nil
		for _, name := range req.GetCoordinatorNames() {
			settings.CoordinatorNames = append(settings.CoordinatorNames, state.CanonicalDomain(name))
		}
		slices.Sort(settings.CoordinatorNames)
		settings.CoordinatorNames = slices.Compact(settings.CoordinatorNames)
		if len(settings.CoordinatorNames) > 0 && s.a.cfg.PlainHTTP {
			return nil, ci.FieldErrorf(ci.Invalid, "coordinator_names",
				"the API listens on a loopback address without TLS, so it cannot use a certificate; set `listen` to another address")
		}
	}
	r := certificates.Registration{EABKeyID: req.GetEabKeyId(), EABKey: req.GetEabHmacKey(), AgreeToTerms: req.GetAgreeToTerms()}
	if old == nil || req.Directory != nil || req.CaPem != nil || req.Email != nil || req.GetProfile() != "" || r != (certificates.Registration{}) {
		var err error
		settings, err = certificates.Register(ctx, s.a.cfg.Vault, old, *settings, r)
		if err != nil {
			return nil, err
		}
	}
	changed, err := s.a.save(ctx, &state.SetACME{ACME: settings})
	if err != nil {
		return nil, err
	}
	return &pb.SetAcmeResponse{Acme: renderACME(s.a.cfg.Store.View()), Changed: changed}, nil
}

// RemoveAcme deletes the cluster's ACME account.
func (s certificateService) RemoveAcme(ctx context.Context, _ *pb.RemoveAcmeRequest) (*pb.RemoveAcmeResponse, error) {
	if state.HTTPSOf(s.a.cfg.Store.View()).ACME() == nil {
		return nil, ci.Errorf(ci.NotFound, "the cluster has no ACME account")
	}
	return &pb.RemoveAcmeResponse{}, s.a.propose(ctx, "", &state.SetACME{})
}

func renderACME(v *state.View) *pb.Acme {
	a := state.HTTPSOf(v).ACME()
	if a == nil {
		return nil
	}
	out := &pb.Acme{
		Directory: a.Directory, Account: a.Account, Email: a.Email, EabKeyId: a.EABKeyID, CustomCa: a.CA != "",
		WeeklyCertificates: int32(a.WeeklyCertificates), DomainCertificates: int32(certificates.DomainBudget(a)), Profile: a.Profile,
	}
	for _, c := range certificates.Coordinators(v, time.Now()) {
		out.CoordinatorCertificates = append(out.CoordinatorCertificates, renderCertificate(c))
	}
	return out
}

// maxCertificatesNamed bounds the certificates that the cluster's status names.
const maxCertificatesNamed = 10

// certificateWarnings is part of `cluster status`.
func certificateWarnings(v *state.View) (warnings []string) {
	for _, c := range certificates.InUse(v, time.Now()) {
		text := c.Warning()
		newService := c.ID.Environment != "" && c.State == certificates.Pending && c.Problem == ""
		if text != "" && !newService {
			warnings = append(warnings, text)
		}
	}
	more := len(warnings) - maxCertificatesNamed
	if more > 0 {
		warnings = append(warnings[:maxCertificatesNamed], fmt.Sprintf("%d more certificates have warnings; `slipway certificate ls` lists them", more))
	}
	return warnings
}
