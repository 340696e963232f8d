package client

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestServiceOfALaterRelease(t *testing.T) {
	t.Parallel()
	old := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(old.Close)
	_, err := Service(newClient(t, old.URL), slipwayv1connect.NewSecretServiceClient).ListSecrets(t.Context(), &pb.ListSecretsRequest{})
	if ci.KindOf(err) != ci.Unsupported || !strings.Contains(err.Error(), "does not support SecretService/ListSecrets: upgrade all coordinators") {
		t.Errorf("got %v", err)
	}
}
