package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/network/certificates"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// certificateService serves CertificateService.
type certificateService struct{ a *API }

// ListCertificates lists the public names and certificates of a tenant.
func (s certificateService) ListCertificates(ctx context.Context, req *pb.ListCertificatesRequest) (*pb.ListCertificatesResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	v := s.a.cfg.Store.View()
	if req.GetEnvironment() != "" {
		if _, err := findEnvironment(v, req.GetEnvironment()); err != nil {
			return nil, err
		}
	}
	return listCertificates(v, t.ID, req.GetEnvironment(), req.GetService()), nil
}

// listCertificates includes the certificates that no service uses, unless it is asked for one service.
func listCertificates(v *state.View, tenant ci.TenantID, environment, name string) *pb.ListCertificatesResponse {
	res, now := &pb.ListCertificatesResponse{}, time.Now()
	listed := map[state.CertificateID]*pb.TlsCertificate{}
	list := func(status *certificates.Status, user string) {
		if status == nil {
			return
		}
		if listed[status.ID] == nil {
			listed[status.ID] = renderCertificate(status)
			res.Certificates = append(res.Certificates, listed[status.ID])
		}
		if c := listed[status.ID]; user != "" && !slices.Contains(c.Services, user) {
			c.Services = append(c.Services, user)
		}
	}
	for _, hosted := range v.ServicesOf(tenant) {
		k := hosted.Key
		if environment != "" && k.Environment != environment || name != "" && k.Service != name {
			continue
		}
		for _, n := range certificates.NamesOf(v, hosted, now) {
			list(n.Serving, k.Service)
			list(n.Ordered, k.Service)
			res.Names = append(res.Names, &pb.PublicName{
				Name: n.Host + n.Path, Environment: k.Environment, Service: k.Service, Sandbox: k.Sandbox, Problem: n.Problem,
				Certificate: renderCertificate(cmp.Or(n.Serving, n.Ordered)), Redirect: n.Secure() && n.TLS != nil && n.TLS.Redirect,
				ExternalTls: n.External,
			})
		}
	}
	h := state.HTTPSOf(v)
	for _, c := range h.Certificates(tenant) {
		if name == "" && c.Pair != nil && (environment == "" || c.ID.Environment == environment) {
			list(certificates.StatusOf(h, c.ID, false, now), "")
		}
	}
	slices.SortStableFunc(res.Certificates, func(a, b *pb.TlsCertificate) int {
		return cmp.Or(cmp.Compare(a.Environment, b.Environment), cmp.Compare(a.Name, b.Name))
	})
	return res
}

func renderCertificate(s *certificates.Status) *pb.TlsCertificate {
	if s == nil {
		return nil
	}
	out := &pb.TlsCertificate{
		Name: s.ID.Name, Environment: s.ID.Environment, Source: s.Source, State: s.State, Problem: s.Problem,
		DnsNames: s.Names, Issuer: s.Issuer, Attempts: int32(s.Attempts), CanRetry: s.CanRetry,
	}
	if !s.NotAfter.IsZero() {
		out.NotAfter = timestamppb.New(s.NotAfter)
	}
	if !s.NextOrder.IsZero() {
		out.NextOrder = timestamppb.New(s.NextOrder)
	}
	return out
}

// certificate returns a certificate as ListCertificates does.
func (s certificateService) certificate(id state.CertificateID) *pb.TlsCertificate {
	source := certificates.Automatic
	if id.Uploaded {
		source = certificates.Uploaded
	}
	for _, c := range listCertificates(s.a.cfg.Store.View(), id.Tenant, id.Environment, "").Certificates {
		if c.Name == id.Name && c.Source == source {
			return c
		}
	}
	return nil
}

// UploadCertificate stores a tenant's own certificate.
func (s certificateService) UploadCertificate(
	ctx context.Context, req *pb.UploadCertificateRequest,
) (*pb.UploadCertificateResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	env, err := findEnvironment(s.a.cfg.Store.View(), req.GetEnvironment())
	if err != nil {
		return nil, err
	}
	upload, err := certificates.Parse(req.GetCertificatePem(), req.GetKeyPem(), time.Now())
	if err != nil {
		return nil, err
	}
	op := &state.UploadCertificate{ID: state.CertificateID{Tenant: t.ID, Environment: env.Name, Name: upload.Name(), Uploaded: true}}
	if op.Pair, err = upload.Seal(ctx, s.a.cfg.Vault, op.ID); err != nil {
		return nil, err
	}
	old := state.HTTPSOf(s.a.cfg.Store.View()).Certificate(op.ID)
	if old != nil {
		reseal.Keep(ctx, s.a.cfg.Vault, t.ID, op.ID.Purpose(), &old.Pair.Key, &op.Pair.Key)
	}
	changed, err := s.a.save(ctx, op)
	if err != nil {
		return nil, err
	}
	warnings := upload.Warnings
	return &pb.UploadCertificateResponse{Certificate: s.certificate(op.ID), Warnings: warnings, Changed: changed}, nil
}

// RemoveCertificate deletes a certificate.
func (s certificateService) RemoveCertificate(
	ctx context.Context, req *pb.RemoveCertificateRequest,
) (*pb.RemoveCertificateResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	id := state.CertificateID{Tenant: t.ID, Environment: req.GetEnvironment(), Name: state.CanonicalDomain(req.GetName()), Uploaded: true}
	id.Uploaded = !req.GetAutomatic() && state.HTTPSOf(s.a.cfg.Store.View()).Certificate(id) != nil
	err = certificates.CheckRemoval(state.HTTPSOf(s.a.cfg.Store.View()), id, time.Now())
	if err != nil {
		return nil, err
	}
	return &pb.RemoveCertificateResponse{}, s.a.propose(ctx, "", &state.RemoveCertificate{ID: id})
}

// RetryCertificate ends the backoff of a failed order.
func (s certificateService) RetryCertificate(ctx context.Context, req *pb.RetryCertificateRequest) (*pb.RetryCertificateResponse, error) {
	t, err := s.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	id := state.CertificateID{Tenant: t.ID, Environment: req.GetEnvironment(), Name: state.CanonicalDomain(req.GetName())}
	if err := s.a.propose(ctx, "", &state.RetryCertificate{ID: id}); err != nil {
		return nil, err
	}
	return &pb.RetryCertificateResponse{Certificate: s.certificate(id)}, nil
}

// https names what keeps clients from reaching a deployed service over HTTPS.
func (w *serviceWarnings) https(v *state.View, d *service.Deployment) {
	s, env := v.Service(d.Key), v.Environment(d.Key.Environment)
	if s == nil || env == nil || d.Number == 0 {
		return
	}
	for _, text := range certificates.Warnings(v, s, time.Now()) {
		w.add("certificate", "%s", text)
	}
}

// hasOwnCertificate reports whether a host name does not depend on the certificate of its environment.
func hasOwnCertificate(v *state.View, d *service.Deployment, host string) bool {
	uploaded := func(c *state.Certificate) bool {
		return c.ID.Uploaded && c.ID.Environment == d.Key.Environment && service.Covers(c.Pair.Names, host)
	}
	return d.Config.TLS != nil || slices.ContainsFunc(state.HTTPSOf(v).Certificates(d.Tenant), uploaded)
}
