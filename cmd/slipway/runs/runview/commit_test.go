package runview

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
)

func TestLeftOutRunDoesNotDecideCommit(t *testing.T) {
	t.Parallel()
	withoutJobs := func(reasons ...string) *pb.Run {
		run := &pb.Run{Id: "2", Name: "scan#1", Sha: "abc", State: "canceled", Reason: "unsupported"}
		for _, reason := range reasons {
			run.Steps = append(run.Steps, &pb.Step{Reason: reason})
		}
		return run
	}
	tests := func(state string) *pb.Run { return &pb.Run{Id: "1", Name: "ci#1", Sha: "abc", State: state} }
	for name, c := range map[string]struct {
		runs []*pb.Run
		want string // the first decides
	}{
		"left out by name":       {[]*pb.Run{withoutJobs("excluded", "if_false"), tests("passed")}, "ci#1 passed, scan#1 left out"},
		"left out by its system": {[]*pb.Run{withoutJobs("left_out"), tests("passed")}, "ci#1 passed, scan#1 left out"},
		"beside a failure":       {[]*pb.Run{withoutJobs("excluded"), tests("failed")}, "ci#1 failed, scan#1 left out"},
		"beside a canceled run":  {[]*pb.Run{withoutJobs("excluded"), tests("canceled")}, "ci#1 canceled, scan#1 left out"},
		"only partly left out":   {[]*pb.Run{withoutJobs("excluded", "unsupported"), tests("passed")}, "scan#1 canceled, ci#1 passed"},
		"alone":                  {[]*pb.Run{withoutJobs("excluded")}, "scan#1 left out"},
	} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.Handle(slipwayv1connect.NewRunServiceHandler(&runServer{runs: c.runs}))
			listener := httptest.NewServer(mux)
			defer listener.Close()
			cl, err := slipway.New(slipway.Config{Servers: []string{listener.URL}, OnlyServers: true})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			commit, err := resolver{ctx: t.Context(), cl: cl}.readCommit("abc")
			if err != nil {
				t.Fatal(err)
			}
			got := commit.summary(render.Style(false))
			if !strings.HasSuffix(got, ": "+c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestOldestRunOfACommitCounts(t *testing.T) {
	t.Parallel()
	server := &runServer{searched: 5}
	for id := 'z'; id > 'a'; id-- {
		server.runs = append(server.runs, &pb.Run{Id: string(id), Sha: "abc", State: "passed"})
	}
	server.runs = append(server.runs, &pb.Run{Id: "a", Sha: "abc", State: "failed"})
	mux := http.NewServeMux()
	mux.Handle(slipwayv1connect.NewRunServiceHandler(server))
	listener := httptest.NewServer(mux)
	defer listener.Close()
	cl, err := slipway.New(slipway.Config{Servers: []string{listener.URL}, OnlyServers: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	commit, err := resolver{ctx: t.Context(), cl: cl}.readCommit("abc")
	if err != nil || len(commit.runs) != len(server.runs) || commit.runs[0].GetState() != "failed" {
		t.Errorf("got %v, %v", commit, err)
	}
}
