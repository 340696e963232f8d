package runview

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	slipway "github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/worktree"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// runServer serves runs, newest first.
type runServer struct {
	slipwayv1connect.UnimplementedRunServiceHandler
	slipwayv1connect.UnimplementedRepoServiceHandler
	runs []*pb.Run
	// unaware is how many more lists are empty.
	unaware int
	// searched, unless 0, is how many runs one list examines before it returns a cursor.
	searched int
}

func (s *runServer) ListRuns(_ context.Context, req *pb.ListRunsRequest) (*pb.ListRunsResponse, error) {
	res := &pb.ListRunsResponse{}
	if s.unaware > 0 {
		s.unaware--
		return res, nil
	}
	examined := 0
	for _, r := range s.runs {
		if req.GetBefore() != "" && r.GetId() >= req.GetBefore() {
			continue
		}
		if strings.HasPrefix(r.GetSha(), req.GetSha()) && len(res.GetRuns()) < int(req.GetLimit()) {
			res.Runs = append(res.Runs, r)
		}
		examined++
		if examined == s.searched {
			res.Next = r.GetId()
			break
		}
	}
	return res, nil
}

func (s *runServer) ListRepos(context.Context, *pb.ListReposRequest) (*pb.ListReposResponse, error) {
	return &pb.ListReposResponse{}, nil
}

func (s *runServer) GetRun(_ context.Context, req *pb.GetRunRequest) (*pb.GetRunResponse, error) {
	for _, r := range s.runs {
		if strings.HasSuffix(r.GetId(), req.GetRun()) || "acme:"+r.GetName() == req.GetRun() {
			return &pb.GetRunResponse{Run: r}, nil
		}
	}
	return nil, wire.ToConnect(ci.Errorf(ci.NotFound, "there is no run"))
}

func TestResolve(t *testing.T) {
	t.Setenv("GIT_CONFIG_GLOBAL", os.DevNull)
	t.Chdir(t.TempDir())
	const shop, blog = "https://example.com/acme/shop", "https://example.com/acme/blog"
	var head string
	const commit = "commit --allow-empty -m change"
	for _, command := range []string{"init -q", "remote add origin " + shop, commit, commit, "rev-parse HEAD"} {
		var err error
		if head, err = worktree.Git(t.Context(), ".", strings.Fields("-c user.name=t -c user.email=t@example.com "+command)...); err != nil {
			t.Fatal(err)
		}
	}
	run := func(id, workflow string, number int, repo, sha, step string) *pb.Run {
		return &pb.Run{
			Id: id, Tenant: "acme", Workflow: workflow, Number: int32(number), Name: ci.RunName(workflow, number),
			Repo: repo, Sha: sha, Event: "push", State: "passed", Steps: []*pb.Step{{Id: step}},
		}
	}
	local := run("7-local", "ci", 0, "", head, "test")
	local.Dirty = true
	all := []*pb.Run{
		local,
		run("6-fork", "ci", 0, "https://example.com/fork/shop", head, "test"),
		run("5-blog-77", "docs", 2, blog, "bbbbbbb1", "site"),
		run("4-lint", "lint", 1, shop, head, "vet"),
		run("3-ci", "ci", 2, shop, head, "test"),
		run("2-ci", "ci", 1, shop, "1234567a", "test"),
		run("1-abcdef12", "old", 0, shop, "abcdef12", "test"),
	}
	server, mux := &runServer{}, http.NewServeMux()
	mux.Handle(slipwayv1connect.NewRunServiceHandler(server))
	mux.Handle(slipwayv1connect.NewRepoServiceHandler(server))
	listener := httptest.NewServer(mux)
	defer listener.Close()
	cl, err := slipway.New(slipway.Config{Servers: []string{listener.URL}, OnlyServers: true})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()

	server.runs = all[1:]
	server.unaware = 1
	var followed []string
	_, err = FollowCommit(t.Context(), &cli.Env{Err: io.Discard}, cl, "HEAD", head, func(run *pb.Run) error {
		followed = append(followed, run.GetId())
		return &cli.ExitError{Code: cli.ExitFailed}
	})
	if err != nil || strings.Join(followed, " ") != "4-lint 3-ci" {
		t.Errorf("runs that start late: followed %q, %v", followed, err)
	}

	server.runs, server.searched = all, 2
	for commit, want := range map[string]string{"1234567": "2-ci", "7654321": "7654321"} {
		got, err := Resolve(t.Context(), &cli.Env{Err: io.Discard}, cl, commit, ToRead)
		if err != nil || got != want {
			t.Errorf("commit %s after empty pages: got %q, %v; want %s", commit, got, err, want)
		}
	}
	server.searched = 0

	for _, tt := range []struct {
		from         int // the newest run that exists
		name         string
		read, change string // the result, or a part of the error
	}{
		{2, "latest", "5-blog-77", "another repository"},
		{3, "latest", "4-lint", "matches 2 runs"},
		{3, "latest/test", "4-lint", "matches 2 runs"},
		{5, "latest", "2-ci", "2-ci"},
		{2, "HEAD", "4-lint", "matches 2 runs"},
		{2, "HEAD/test", "3-ci", "3-ci"},
		{2, "HEAD~1", "has no run", "has no run"},
		{2, "HEAD~9", "not a commit ID", "not a commit ID"},
		{2, head[:12], "4-lint", "matches 2 runs"},
		{2, "1234567", "2-ci", "2-ci"},
		{2, "abcdef12", "abcdef12", "abcdef12"}, // a part of an ID wins over a commit
		{2, "2", "3-ci", "3-ci"},                // docs#2 is of another repository
		{2, "#1", "4-lint", "matches 2 runs"},
		{2, "77", "no run with the number 77", "no run with the number 77"},
		{2, "t", "t", "too short"},
		{0, "HEAD/test", "6-fork", "3-ci"},
		{2, "ci#2", "acme:ci#2", "acme:ci#2"},
		{2, "other:ci#2", "other:ci#2", "other:ci#2"},
		{2, "nosuchid", "nosuchid", "nosuchid"},
	} {
		server.runs = all[tt.from:]
		ref, err := ParseRef(tt.name)
		if err != nil {
			t.Fatal(err)
		}
		for purpose, want := range map[Purpose]string{ToRead: tt.read, ToChange: tt.change} {
			got, err := ResolveRef(t.Context(), &cli.Env{Err: io.Discard, Tenant: "acme"}, cl, ref, purpose)
			if err == nil && got != want || err != nil && (!strings.Contains(want, " ") || !strings.Contains(err.Error(), want)) {
				t.Errorf("%s, to change: %t: got %q, %v; want %s", tt.name, purpose, got, err, want)
			}
		}
	}
}
