package api

import (
	"context"
	"crypto/x509"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/base/reseal"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// minMirrorBytes rejects a size whose unit was forgotten.
const minMirrorBytes = 1 << 20

// mirrorService serves ImageMirrorService.
type mirrorService struct{ a *API }

// GetImageMirror returns the mirror's settings and status, without passwords.
func (s mirrorService) GetImageMirror(ctx context.Context, _ *pb.GetImageMirrorRequest) (*pb.GetImageMirrorResponse, error) {
	return &pb.GetImageMirrorResponse{Mirror: s.message(ctx)}, nil
}

// UpdateImageMirror changes the settings that the request sets.
func (s mirrorService) UpdateImageMirror(ctx context.Context, req *pb.UpdateImageMirrorRequest) (*pb.UpdateImageMirrorResponse, error) {
	if req.MaxBytes != nil && req.GetMaxBytes() < minMirrorBytes {
		return nil, ci.FieldErrorf(ci.Invalid, "max_bytes", "the mirror's limit must be at least 1 MiB")
	}
	added, err := s.registry(ctx, req.GetAddRegistry())
	if err != nil {
		return nil, err
	}
	op := state.UpdateImageMirror{
		Enable: req.GetEnabled(), Disable: req.Enabled != nil && !req.GetEnabled(),
		MaxBytes: req.GetMaxBytes(), Add: added, Remove: req.GetRemoveRegistry(),
	}
	if op == (state.UpdateImageMirror{}) {
		return nil, ci.Errorf(ci.Invalid, "the request names no setting to change")
	}
	changed, err := s.a.save(ctx, &op)
	if err != nil {
		return nil, err
	}
	if *changed {
		s.a.cfg.Mirror.SettingsChanged()
	}
	return &pb.UpdateImageMirrorResponse{Mirror: s.message(ctx), Changed: changed}, nil
}

// registry converts a message, which may be nil, and encrypts its password.
func (s mirrorService) registry(ctx context.Context, m *pb.MirroredRegistrySettings) (*state.MirroredRegistry, error) {
	r := &state.MirroredRegistry{Name: m.GetName(), URL: strings.TrimRight(m.GetUrl(), "/"), CACert: m.GetCaPem(), Username: m.GetUsername()}
	switch {
	case m == nil:
		return nil, nil
	case r.CACert != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(r.CACert)):
		return nil, ci.FieldErrorf(ci.Invalid, "ca_pem", "the CA certificates are not in PEM format")
	case len(m.GetPassword()) > ci.MaxSecretSize:
		return nil, ci.FieldErrorf(ci.Invalid, "password", "the password may have at most %d KiB", ci.MaxSecretSize>>10)
	case m.GetPassword() == "":
		return r, nil
	}
	sealed, err := s.a.cfg.Vault.Seal(ctx, "", r.PasswordPurpose(), []byte(m.GetPassword()))
	old, listed := state.ImageMirrorOf(s.a.cfg.Store.View()).Registry(r.Name)
	if listed {
		reseal.Keep(ctx, s.a.cfg.Vault, "", r.PasswordPurpose(), old.Password, &sealed)
	}
	r.Password = &sealed
	return r, err
}

// message works without the bucket, so that an administrator can turn the mirror off during an outage.
func (s mirrorService) message(ctx context.Context) *pb.ImageMirror {
	settings := state.ImageMirrorOf(s.a.cfg.Store.View())
	status, err := s.a.cfg.Mirror.Status(ctx)
	m := &pb.ImageMirror{Enabled: settings.Enabled, MaxBytes: settings.MaxBytes, UsedBytes: status.Total}
	if err != nil {
		m.StatusError = err.Error()
	}
	for _, r := range settings.Registries {
		failure := status.Failures[r.Name]
		row := &pb.MirroredRegistry{
			Name: r.Name, Url: r.Endpoint(), Username: r.Username, CustomCa: r.CACert != "", UsedBytes: status.Bytes[r.Name], LastError: failure.Text,
		}
		if failure.Text != "" {
			row.LastErrorAt = timestamppb.New(failure.At)
		}
		m.Registries = append(m.Registries, row)
	}
	return m
}
