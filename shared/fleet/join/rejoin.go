package join

import (
	"context"
	"crypto/x509"
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
	"github.com/slipway-ci/slipway/shared/wire"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// Rejoin asks one coordinator to replace an agent's expired certificate, and returns node
// credentials with a new key. The error is ci.Forbidden if the cluster refuses, and
// ci.Unsupported if the coordinator is too old.
func Rejoin(ctx context.Context, address string, identity *pki.Source) (*Kit, error) {
	req, err := pki.NewRequest()
	if err != nil {
		return nil, err
	}
	var res *pb.RejoinResponse
	err = callAs(ctx, address, identity, func(ctx context.Context, c slipwayv1connect.RejoinServiceClient) (err error) {
		res, err = c.Rejoin(ctx, &pb.RejoinRequest{Csr: req.CSR()})
		return err
	})
	_, isUnknownAuthority := errors.AsType[x509.UnknownAuthorityError](err)
	switch {
	case isUnknownAuthority:
		// Not a refusal: any server may have this address now.
		return nil, ci.Errorf(ci.Unavailable,
			"%w; if the cluster's CA was replaced while this agent was offline, join it with `slipway agent join` and a new token", err)
	case ci.KindOf(err) == ci.Unsupported:
		return nil, ci.Errorf(ci.Unsupported, "the coordinator at %s is older than 0.8.0, and cannot replace an expired certificate; %s", address, ci.UpgradeRemedy)
	case err != nil:
		return nil, err
	}
	return FromMessage(res.GetKit(), req)
}

// Confirm reports to one coordinator that the identity's certificate is saved on disk. From then
// on, the agent's older certificates cannot rejoin.
func Confirm(ctx context.Context, address string, identity *pki.Source) error {
	return callAs(ctx, address, identity, func(ctx context.Context, c slipwayv1connect.RejoinServiceClient) error {
		_, err := c.ConfirmCertificate(ctx, &pb.ConfirmCertificateRequest{})
		return err
	})
}

// callAs makes a call over a handshake that presents the identity's certificate.
func callAs(ctx context.Context, address string, identity *pki.Source,
	call func(context.Context, slipwayv1connect.RejoinServiceClient) error,
) error {
	return callOnce(ctx, identity.ClientConfig(pki.RoleCoordinator, "", pki.ProtoJoin), func(ctx context.Context, hc *http.Client) error {
		return call(ctx, slipwayv1connect.NewRejoinServiceClient(hc, "https://"+address, connect.WithInterceptors(wire.ClientErrors())))
	})
}
