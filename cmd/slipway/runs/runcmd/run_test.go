package runcmd

import (
	"context"
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

// submissions is a server that only keeps what it is asked to run.
type submissions struct {
	slipwayv1connect.UnimplementedRunServiceHandler
	last *pb.SubmitRunRequest
}

func (s *submissions) SubmitRun(_ context.Context, req *pb.SubmitRunRequest) (*pb.SubmitRunResponse, error) {
	s.last = req
	return &pb.SubmitRunResponse{Run: &pb.Run{Id: "1"}}, nil
}

// A run is of the tenant that the context names, unless --tenant names another.
func TestTenantOfARun(t *testing.T) {
	t.Setenv("XDG_CONFIG_HOME", t.TempDir())
	t.Setenv("SLIPWAY_URL", "")
	var server submissions
	_, handler := slipwayv1connect.NewRunServiceHandler(&server)
	h := httptest.NewServer(handler)
	t.Cleanup(h.Close)
	file := cli.ContextFile{Current: "prod", Contexts: []cli.NamedContext{{Name: "prod", URL: h.URL, Token: "t", Tenant: "shop"}}}
	if err := cli.SaveContexts(file); err != nil {
		t.Fatal(err)
	}
	t.Chdir(t.TempDir()) // in no git work tree
	for flag, want := range map[string]string{"": "shop", "bank": "bank"} {
		env := cli.New(strings.NewReader("steps: {a: {run: 'true'}}"), io.Discard, io.Discard)
		env.Tenant, env.Output = flag, "table"
		if err := submit(t.Context(), env, options{file: "-"}, nil); err != nil {
			t.Fatal(err)
		}
		if got := server.last.GetTenant(); got != want {
			t.Errorf("--tenant %q: the run is of %q, want %q", flag, got, want)
		}
	}
}
