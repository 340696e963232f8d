package api

import (
	"bytes"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// ask calls a method that must succeed.
func (b *fixture) ask(token, method string, req, res proto.Message) {
	b.t.Helper()
	code, body := b.post("/slipway.v1."+method, token, protojson.Format(req))
	if err := protojson.Unmarshal([]byte(body), res); code != http.StatusOK || err != nil {
		b.t.Fatalf("%s: %d %s", method, code, body)
	}
}

func (b *fixture) wantFound(token, query, want string) {
	b.t.Helper()
	var res pb.SearchResponse
	b.ask(token, "SearchService/Search", &pb.SearchRequest{Query: query}, &res)
	var got []string
	for _, r := range res.GetRuns() {
		got = append(got, r.GetTenant()+":"+r.GetName())
	}
	for _, branch := range res.GetBranches() {
		got = append(got, branch.GetRepository()+"@"+branch.GetName())
	}
	if strings.Join(got, " ") != want {
		b.t.Errorf("%q finds %v, want %q", query, got, want)
	}
}

func described(tenant, repo, branch, subject string) func(*pb.SubmitRunRequest) {
	return func(req *pb.SubmitRunRequest) {
		req.Tenant, req.Repo, req.Sha, req.Branch, req.CommitSubject = tenant, "https://git.test/"+repo+".git", someSHA, branch, subject
	}
}

func TestSearchAndNamesReachArchivedRuns(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	const admin = "secret-ada"
	b.do(&state.RaiseLevel{Level: 4})
	first := b.failedRun(described("default", "acme/api", "main", "Round refunds\n\nThe body."))
	b.wantFound(admin, "refund", "default:main#1")
	b.failedRun(described("default", "acme/web", "cents", "Show refunds")) // it is archived before the index sees it
	b.archive(0)
	b.submit(described("default", "acme/api", "main", "Tax"))
	check := func() {
		t.Helper()
		b.wantFound(admin, "refund", "default:main#2 default:main#1")
		b.wantFound(admin, "cents", "default:main#2 acme/web@cents")
		b.wantFound(admin, "abababa api", "default:main#3 default:main#1")
		b.wantFound(admin, "body", "")
		for _, name := range []string{"main#1", "default:main#1", first[len(first)-8:]} {
			if r := b.get(name); r.GetId() != first || r.GetChange().GetSubject() != "Round refunds" || !r.GetChange().GetUnverified() {
				t.Errorf("%s is run %s, %v", name, r.GetId(), r.GetChange())
			}
		}
	}
	check()

	var snapshot bytes.Buffer
	if b.store.Snapshot().Persist(&snapshot) != nil || b.store.Restore(&snapshot) != nil {
		t.Fatal("cannot restore a snapshot")
	}
	check()

	if _, err := b.runs.RetryRun(t.Context(), &pb.RetryRunRequest{Run: "main#1"}); err != nil {
		t.Fatal(err)
	}
	b.api.search.Close()
	check()

	var repeated pb.RepeatRunResponse
	b.ask(admin, "WorkflowService/RepeatRun", &pb.RepeatRunRequest{Run: "main#2"}, &repeated)
	if r := repeated.GetRun(); r.GetName() != "main#4" || r.GetChange().GetSubject() != "Show refunds" || !r.GetChange().GetUnverified() {
		t.Errorf("the repeated run is %s, %v", r.GetName(), r.GetChange())
	}
	list, err := b.runs.ListRuns(t.Context(), &pb.ListRunsRequest{Repository: "acme/web"})
	if err != nil || len(list.GetRuns()) != 2 {
		t.Errorf("the runs of acme/web: %v, %v", list, err)
	}
}

func TestSearchAndNamesStayInTheCallersTenants(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	b.do(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
	ours, theirs := b.submit(described("default", "acme/api", "", "Round refunds")), b.submit(described("bank", "acme/secret", "", "Refund"))
	b.submit(described("bank", "acme/secret", "", "Merger"))
	one, both := b.user("one", roles{"default": ci.RoleViewer}), b.user("both", roles{"default": ci.RoleViewer, "bank": ci.RoleViewer})
	b.wantFound(both, "refund", "bank:main#1 default:main#1")
	b.wantFound(one, "refund", "default:main#1")
	for _, query := range []string{"merger", "secret", "main#2", theirs.GetId()} {
		b.wantFound(one, query, "")
	}
	for token, want := range map[string]string{one: "acme/api", both: "acme/api acme/secret"} {
		var res pb.ListRepositoryNamesResponse
		if b.ask(token, "SearchService/ListRepositoryNames", &pb.ListRepositoryNamesRequest{}, &res); strings.Join(res.GetNames(), " ") != want {
			t.Errorf("the repositories are %v, want %s", res.GetNames(), want)
		}
	}
	for _, c := range []struct{ token, name, want string }{
		{one, "main#1", ours.GetId()},
		{one, "main#2", "there is no run"},
		{one, "bank:main#1", "there is no run"},
		{both, "main#1", "bank:main#1, default:main#1"},
		{both, "bank:main#1", theirs.GetId()},
	} {
		if _, body := b.post("/slipway.v1.RunService/GetRun", c.token, `{"run":"`+c.name+`"}`); !strings.Contains(body, c.want) {
			t.Errorf("%s: got %.200s, want %s", c.name, body, c.want)
		}
	}
	b.call(http.StatusBadRequest, one, "SearchService/Search", `{"query":" "}`)
	b.call(http.StatusBadRequest, one, "SearchService/Search", `{"query":"`+strings.Repeat("x", 201)+`"}`)
}
