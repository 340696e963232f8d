package session

import (
	"context"

	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// UploadSteps adds an attempt's dynamic steps to its run and returns their ids. It
// waits for a coordinator, and is safe to repeat.
func (s *Session) UploadSteps(ctx context.Context, attempt ci.AttemptID, fence uint64, text []byte) ([]string, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	resp, err := conn.uploads.UploadSteps(ctx, &pb.UploadStepsRequest{Incarnation: conn.incarnation, Attempt: string(attempt), Fence: fence, Yaml: text})
	if err != nil {
		return nil, conn.checkError(err)
	}
	return resp.GetSteps(), nil
}
