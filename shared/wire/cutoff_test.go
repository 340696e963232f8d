package wire

import (
	"errors"
	"io"
	"net/http"
	"testing"
	"testing/iotest"

	"connectrpc.com/connect"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/ci"
)

// cutOffClient loses its connection after the header of each response.
type cutOffClient struct{}

func (cutOffClient) Do(*http.Request) (*http.Response, error) {
	return &http.Response{
		StatusCode: http.StatusOK,
		Header:     http.Header{"Content-Type": {"application/proto"}},
		Body:       io.NopCloser(iotest.ErrReader(errors.New("http2: client connection lost"))),
	}, nil
}

// Clients retry a call on another coordinator only if its error is ci.Unavailable.
func TestConnectionLostDuringResponseIsUnavailable(t *testing.T) {
	client := connect.NewClient[pb.GetRunRequest, pb.GetRunResponse](cutOffClient{}, "http://127.0.0.1/slipway.v1.RunService/GetRun")
	_, err := client.CallUnary(t.Context(), connect.NewRequest(&pb.GetRunRequest{}))
	got := ci.KindOf(FromConnect(err))
	if got != ci.Unavailable {
		t.Errorf("%v has the kind %v, want %v", err, got, ci.Unavailable)
	}
}
