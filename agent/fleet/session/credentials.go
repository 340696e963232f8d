package session

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Credentials fetches the plaintext credentials of an attempt that this agent holds. It waits
// for a coordinator. A missing secret is a ci.NotFound with the field ci.FieldSecret; an
// attempt that has ended, or has another fence, is a ci.Conflict.
func (s *Session) Credentials(ctx context.Context, attempt ci.AttemptID, fence uint64) (*ci.Credentials, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := conn.credentials.FetchCredentials(ctx, &pb.FetchCredentialsRequest{Incarnation: conn.incarnation, Attempt: string(attempt), Fence: fence})
	if err != nil {
		return nil, conn.checkError(err)
	}
	return wire.CredentialsFrom(resp), nil
}
