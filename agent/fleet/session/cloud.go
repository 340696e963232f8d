package session

import (
	"context"
	"encoding/json"
	"fmt"

	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// CloudCredentials fetches temporary AWS credentials of a service of which this agent
// runs an instance or a step. It waits for a coordinator.
func (s *Session) CloudCredentials(ctx context.Context, key service.Key) (*service.CloudCredentials, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := conn.instances.FetchCloudCredentials(ctx, &pb.FetchCloudCredentialsRequest{Incarnation: conn.incarnation, Service: key.String()})
	if err != nil {
		return nil, conn.checkError(err)
	}
	var c service.CloudCredentials
	if err := json.Unmarshal(res.GetCredentials(), &c); err != nil {
		return nil, fmt.Errorf("cannot decode the cloud credentials: %w", err)
	}
	return &c, nil
}
