package dispatch

import (
	"context"
	"net/http"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// StoreIssuer returns temporary S3 credentials for the agents of a pool.
type StoreIssuer func(ctx context.Context, pool ci.Pool) (objectstore.Credentials, error)

// StoreCredentialHandler serves StoreCredentialService to agents.
func (s *Service) StoreCredentialHandler(issue StoreIssuer) (path string, handler http.Handler) {
	path, inner := slipwayv1connect.NewStoreCredentialServiceHandler(storeCredentialService{s, issue}, wire.HandlerOptions(s.cfg.Log)...)
	return path, s.withIdentity(inner)
}

type storeCredentialService struct {
	dispatch *Service
	issue    StoreIssuer
}

// FetchStoreCredentials takes the scope from the replicated state, never from the agent.
func (c storeCredentialService) FetchStoreCredentials(ctx context.Context, req *pb.FetchStoreCredentialsRequest) (*pb.FetchStoreCredentialsResponse, error) {
	if _, err := c.dispatch.caller(ctx); err != nil {
		return nil, err
	}
	// A member that lags could serve an agent that was removed.
	if err := c.dispatch.cfg.Verify(ctx); err != nil {
		return nil, err
	}
	agent, v, err := c.dispatch.session(ctx, req.GetIncarnation())
	if err != nil {
		return nil, err
	}
	got, err := c.issue(ctx, pool(v, agent))
	if err != nil {
		return nil, err
	}
	return &pb.FetchStoreCredentialsResponse{
		AccessKeyId: got.AccessKeyID, SecretAccessKey: got.SecretAccessKey, SessionToken: got.SessionToken, Expiration: timestamppb.New(got.Expiration),
	}, nil
}
