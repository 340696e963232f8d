package session

import (
	"context"

	"github.com/slipway-ci/slipway/shared/cluster/objectstore"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// StoreCredentials fetches temporary credentials for the cluster's bucket. It waits for a coordinator.
func (s *Session) StoreCredentials(ctx context.Context) (objectstore.Credentials, error) {
	conn, err := s.awaitConnection(ctx)
	if err != nil {
		return objectstore.Credentials{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	res, err := conn.store.FetchStoreCredentials(ctx, &pb.FetchStoreCredentialsRequest{Incarnation: conn.incarnation})
	if err != nil {
		return objectstore.Credentials{}, conn.checkError(err)
	}
	return objectstore.Credentials{
		AccessKeyID: res.GetAccessKeyId(), SecretAccessKey: res.GetSecretAccessKey(), SessionToken: res.GetSessionToken(),
		Expiration: res.GetExpiration().AsTime(),
	}, nil
}
