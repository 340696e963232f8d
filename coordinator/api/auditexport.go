package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/auditlog"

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
func (s auditService) GetAuditKey(context.Context, *pb.GetAuditKeyRequest) (*pb.GetAuditKeyResponse, error) {
	c := s.api.cfg.Store.View().Cluster()
	return &pb.GetAuditKeyResponse{Cluster: c.ID, PublicKey: auditlog.NewSigner(c.ID, c.Seed).PublicKey()}, nil
}
