package api

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/builds/provenance"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Signer signs statements with a key that third parties can fetch from the cluster.
type Signer interface {
	// Identity returns the cluster's URL.
	Identity() string
	// Sign returns the signature of a message, the key's ID and the public key in PEM.
	Sign(ctx context.Context, message []byte, at ci.ClusterTime) (signature []byte, keyID, publicKey string, err error)
}

// GetProvenance returns the signed provenance statement of a release.
func (s imageService) GetProvenance(ctx context.Context, req *pb.GetProvenanceRequest) (*pb.GetProvenanceResponse, error) {
	v := s.cfg.Store.View()
	r, err := s.findRelease(ctx, v, req.GetTenant(), req.GetService(), req.GetRelease())
	if err != nil {
		return nil, err
	}
	statement, err := provenance.Statement(r, v.ReleaseInputs(r), s.cfg.Signer.Identity())
	if err != nil {
		return nil, err
	}
	signature, keyID, publicKey, err := s.cfg.Signer.Sign(ctx, provenance.SignedBytes(statement), s.cfg.Now())
	if err != nil {
		return nil, err
	}
	envelope, err := provenance.Envelope(statement, signature, keyID)
	return &pb.GetProvenanceResponse{Envelope: string(envelope), Statement: string(statement), PublicKey: publicKey}, err
}
