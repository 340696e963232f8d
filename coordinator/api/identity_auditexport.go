package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/identity/auditkey"
	"github.com/slipway-ci/slipway/coordinator/state"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// AuditExporter reads the complete audit log, from the bucket and from the state.
type AuditExporter interface {
	// StartAuditChain returns the op that starts the chain with the archived entries.
	StartAuditChain(ctx context.Context, v *state.View) (*state.StartAuditChain, error)
	// ExportAudit returns the page at a cursor, and the next cursor if there is another page.
	ExportAudit(ctx context.Context, v *state.View, cursor string) (text, next string, warnings []string, err error)
}

// auditService serves AuditService.
type auditService struct{ api *API }

// ExportAudit returns a page of the export.
func (s auditService) ExportAudit(ctx context.Context, req *pb.ExportAuditRequest) (*pb.ExportAuditResponse, error) {
	cfg := &s.api.cfg
	if err := s.ensureKey(ctx); err != nil {
		return nil, err
	}
	if _, started := cfg.Store.View().AuditHead(); !started {
		op, err := cfg.Audit.StartAuditChain(ctx, cfg.Store.View())
		if err != nil {
			return nil, err
		}
		if _, err := cfg.Proposer.Propose(ctx, state.Command{Actor: cfg.Caller(ctx).Actor, Op: op}); err != nil {
			return nil, err
		}
	}
	text, next, warnings, err := cfg.Audit.ExportAudit(ctx, cfg.Store.View(), req.GetCursor())
	if err != nil {
		return nil, err
	}
	return &pb.ExportAuditResponse{Text: text, Next: next, Warnings: warnings}, nil
}

// GetAuditKey returns the public key of the checkpoints.
func (s auditService) GetAuditKey(ctx context.Context, _ *pb.GetAuditKeyRequest) (*pb.GetAuditKeyResponse, error) {
	if err := s.ensureKey(ctx); err != nil {
		return nil, err
	}
	v := s.api.cfg.Store.View()
	return &pb.GetAuditKeyResponse{Cluster: v.Cluster().ID, PublicKey: auditkey.PublicKey(v)}, nil
}

// ensureKey creates the first signing key of a new cluster.
func (s auditService) ensureKey(ctx context.Context) error {
	if auditkey.PublicKey(s.api.cfg.Store.View()) != "" {
		return nil
	}
	return s.setKey(ctx, true)
}

// setKey stores a new signing key. With first, it does not replace one that a concurrent call stored.
func (s auditService) setKey(ctx context.Context, first bool) error {
	cfg := &s.api.cfg
	op, err := auditkey.New(ctx, cfg.Store.View(), cfg.AuditVault)
	if err != nil {
		return err
	}
	op.First = first
	return s.api.propose(ctx, "", op)
}
