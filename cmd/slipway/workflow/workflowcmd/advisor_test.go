package workflowcmd

import (
	"bytes"
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
)

// runnerServer is a cluster with at most one runner, for Ubuntu.
type runnerServer struct {
	slipwayv1connect.UnimplementedActionsServiceHandler
	slipwayv1connect.UnimplementedSessionServiceHandler
	image string
	role  ci.Role
	hangs bool
}

func (s *runnerServer) GetActionsSettings(ctx context.Context, _ *pb.GetActionsSettingsRequest) (*pb.GetActionsSettingsResponse, error) {
	if s.hangs {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	settings := &pb.ActionsSettings{}
	if s.image != "" {
		settings.Runners = []*pb.ActionsRunner{{Labels: []string{"ubuntu-*"}, Image: s.image}}
	}
	return &pb.GetActionsSettingsResponse{Settings: settings}, nil
}

func (s *runnerServer) GetCurrentUser(context.Context, *pb.GetCurrentUserRequest) (*pb.GetCurrentUserResponse, error) {
	return &pb.GetCurrentUserResponse{ClusterRole: string(s.role)}, nil
}

func TestVerdictsAreForTheEffectiveRunner(t *testing.T) {
	const offline = "1 of 1 job can run on the runner that `slipway try` builds\n"
	for name, c := range map[string]struct {
		server *runnerServer
		want   string
		fails  bool
	}{
		"no cluster":     {want: offline},
		"no answer":      {server: &runnerServer{hangs: true}, want: offline},
		"built runner":   {server: &runnerServer{image: ci.RegistryHost + "/a/actions-runner@sha256:0"}, want: "1 of 1 job can run on the cluster's runners\n"},
		"may build":      {server: &runnerServer{role: ci.RoleAdmin}, want: "1 of 1 job can run on the cluster's runners, once `slipway try` has built"},
		"may not build":  {server: &runnerServer{}, want: "0 of 1 job can run on the cluster's runners; fails: 1", fails: true},
		"need not build": {server: &runnerServer{image: "acme/ci:1", role: ci.RoleAdmin}, want: "1 of 1 job can run on the cluster's runners\n"},
	} {
		t.Run(name, func(t *testing.T) {
			withoutCluster(t)
			if c.server != nil {
				mux := http.NewServeMux()
				mux.Handle(slipwayv1connect.NewActionsServiceHandler(c.server))
				mux.Handle(slipwayv1connect.NewSessionServiceHandler(c.server))
				listener := httptest.NewServer(mux)
				defer listener.Close()
				t.Setenv("SLIPWAY_URL", listener.URL)
			}
			t.Chdir(t.TempDir())
			err := os.MkdirAll(".github/workflows", 0o755)
			if err != nil {
				t.Fatal(err)
			}
			err = os.WriteFile(".github/workflows/ci.yml", []byte("on: push\njobs: {a: {runs-on: ubuntu-latest, steps: [run: yarn]}}"), 0o644)
			if err != nil {
				t.Fatal(err)
			}
			var initOut, lintOut bytes.Buffer
			err = initProject(t.Context(), &cli.Env{Out: &initOut, Err: &initOut, Output: "table"}, initOptions{})
			if err != nil {
				t.Fatal(err)
			}
			err = (&lintReport{}).lint(t.Context(), &cli.Env{Out: &lintOut, Err: &lintOut}, nil, "text")
			if err != nil {
				t.Fatal(err)
			}
			unanswered := c.server != nil && c.server.hangs
			for _, out := range []string{initOut.String(), lintOut.String()} {
				if !strings.Contains(out, c.want) || strings.Contains(out, "runner build") != c.fails ||
					strings.Contains(out, "cannot read the cluster's runners") != unanswered {
					t.Errorf("want %q:\n%s", c.want, out)
				}
			}
			if strings.Contains(lintOut.String(), "not ready") != c.fails {
				t.Errorf("lint prints:\n%s", &lintOut)
			}
		})
	}
}
