package session

import (
	"context"

	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/fleet/join"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Renew requests node credentials with a certificate for the new key in req. It waits for a connection.
func (s *Session) Renew(ctx context.Context, req *pki.Request) (*join.Kit, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	res, err := conn.client.Renew(ctx, &pb.RenewRequest{Csr: req.CSR()})
	if err != nil {
		return nil, err
	}
	return join.FromMessage(res.GetKit(), req)
}
