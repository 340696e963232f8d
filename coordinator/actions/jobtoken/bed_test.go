package jobtoken

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/git"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

const (
	forgeToken = "token-of-the-forge"
	commitA    = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
)

// bed is the job endpoint in front of a forge with real git, on which acme/api is linked and only public/* is public.
type bed struct {
	*testing.T
	*statetest.Proposer
	bucket   *objectstoretest.Fake
	repos    string
	forgeURL string
	endpoint http.Handler

	mu sync.Mutex
	// answers has the bodies of the forge's API by "METHOD PATH" below the repository. Other writes succeed.
	answers map[string]string
	writes  []string
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{T: t, Proposer: &statetest.Proposer{Store: state.New()}, bucket: objectstoretest.Memory(), repos: t.TempDir()}
	server := httptest.NewServer(b.forgeHandler())
	t.Cleanup(server.Close)
	b.forgeURL = server.URL
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.RaiseLevel{Level: 4})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", BootID: "b", Slots: 100}})
	b.must(&state.SetActionsSettings{Settings: state.ActionsSettings{Host: server.URL}})
	b.must(&state.PutForge{Forge: ci.Forge{Name: "gitea", Kind: "gitea", URL: server.URL, Account: "slipway"}})
	for tenant, protects := range map[ci.TenantID]string{"shop": "refs/tags/v*", "bank": "refs/heads/bank/*"} {
		b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: tenant}})
		b.must(&state.LinkRepo{Repo: ci.Repo{
			ID: ci.RepoID(tenant), Tenant: tenant, Forge: "gitea", ForgeID: 1, Name: "acme/api", URL: server.URL + "/acme/api.git",
			DefaultBranch: "main", Protected: []string{protects},
		}})
	}
	mux := jobrouter.New(jobrouter.Config{
		View: b.Store.View, Ready: func() error { return nil }, CatchUp: func(context.Context) error { return nil },
		Agent: func(*http.Request) (ci.AgentID, error) { return "a", nil }, Log: slog.New(slog.DiscardHandler),
	})
	cache := t.TempDir()
	New(Config{
		View: b.Store.View, Proposer: b, Bucket: b.bucket, Root: "s3://bucket/c",
		Credentials: func(context.Context, *state.View, *ci.Run, *ci.Attempt) ([]ci.GitCredential, error) {
			// It would also open the owner's other repositories.
			return []ci.GitCredential{{URL: server.URL + "/acme", Username: "slipway", Password: forgeToken}}, nil
		},
		Link: func(context.Context, *ci.Repo) (forge.Forge, error) { return linkedForge{}, nil },
		Git: func(cfg forge.Config) (forge.PlainGit, error) {
			cfg.Kind, cfg.CacheDir, cfg.AllowLocal = forge.Git, cache, true
			return git.New(cfg)
		},
	}).Mount(mux)
	_, b.endpoint = mux.Handler()
	return b
}

// linkedForge has only the tag v1.
type linkedForge struct{ forge.Hosted }

func (linkedForge) PushCredentials(context.Context, string) (forge.Credentials, error) {
	return forge.Credentials{Username: "slipway", Password: forgeToken}, nil
}

func (linkedForge) Commit(_ context.Context, _, rev string) (forge.Commit, error) {
	if rev != "refs/tags/v1" {
		return forge.Commit{}, forge.ErrNotFound
	}
	return forge.Commit{SHA: commitA}, nil
}

func (b *bed) forgeHandler() http.Handler {
	git := forgetest.GitHandler(b, b.repos)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		path, isAPI := strings.CutPrefix(r.URL.RequestURI(), "/api/v1/repos/acme/api")
		_, password, _ := r.BasicAuth()
		switch {
		case password != forgeToken && r.Header.Get("Authorization") != "Bearer "+forgeToken && !strings.HasPrefix(path, "/public/"):
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusUnauthorized)
			return
		case strings.HasPrefix(path, "/public/former/"):
			http.Redirect(w, r, strings.Replace(path, "former", "lib.git", 1), http.StatusMovedPermanently)
			return
		case !isAPI && !strings.Contains(path, "/lfs/"):
			git.ServeHTTP(w, r)
			return
		}
		body, _ := io.ReadAll(r.Body)
		b.mu.Lock()
		defer b.mu.Unlock()
		answer, ok := b.answers[r.Method+" "+path]
		w.Header().Set("Content-Type", "application/json")
		w.Header().Set("Link", "<"+b.forgeURL+`/api/v1/repositories/1/pulls?page=2>; rel="next"`)
		if r.Method != http.MethodGet {
			b.writes = append(b.writes, strings.TrimSpace(fmt.Sprintf("%s %s %s %s", r.Method, path, body, r.Header.Get("Sudo"))))
		} else if !ok {
			w.WriteHeader(http.StatusNotFound)
		}
		fmt.Fprint(w, answer)
	})
}

func (b *bed) setAnswers(answers map[string]string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.answers = answers
}

func (b *bed) takeWrites() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	writes := strings.Join(b.writes, "\n")
	b.writes = nil
	return writes
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatalf("%s: %v", op.Name(), err)
	}
}

// create returns a work tree for a new repository of the forge, whose main has one commit.
func (b *bed) create(name string) *forgetest.Clone {
	dir := filepath.Join(b.repos, name+".git")
	work := forgetest.NewClone(b, dir)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", dir)
	work.Commit("Start", map[string]string{"NAME": name})
	work.Push("main")
	return work
}

type job struct {
	*bed
	url     string
	run     ci.RunID
	attempt ci.AttemptID
}

// start returns a job with permissions such as "contents:write", of a run that ann's push started unless edit changes it.
func (b *bed) start(permissions string, edit func(*ci.Run)) job {
	step := ci.Step{ID: "job", Actions: &ci.ActionsStep{Permissions: map[string]string{}}}
	for _, permission := range strings.Fields(permissions) {
		scope, level, _ := strings.Cut(permission, ":")
		step.Actions.Permissions[scope] = level
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{step}})
	if err != nil {
		b.Fatal(err)
	}
	b.must(&parts[0])
	id := fmt.Sprint(b.Store.View().Index())
	run := ci.Run{
		ID: ci.RunID("r" + id), Tenant: "shop", WorkflowHash: hash, Source: ci.Source{Repo: b.forgeURL + "/acme/api.git"},
		Trigger: &ci.Trigger{Repo: "shop", Event: ci.OnPush, Login: "ann"}, Actions: &ci.ActionsRun{Repository: "acme/api"},
	}
	if edit != nil {
		edit(&run)
	}
	j := job{bed: b, run: run.ID, attempt: ci.AttemptID("a" + id)}
	b.must(&state.CreateRun{Run: run})
	b.must(&state.QueueAttempt{Run: run.ID, Step: "job", Attempt: j.attempt, Generation: 1})
	b.must(&state.AssignAttempt{Run: run.ID, Step: "job", Attempt: j.attempt, Agent: "a"})
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.URL.Path, r.URL.RawPath = jobendpoint.Prefix+r.URL.Path, jobendpoint.Prefix+r.URL.EscapedPath()
		r.Header.Set(jobendpoint.HeaderAttempt, string(j.attempt))
		r.Header.Set(jobendpoint.HeaderToken, "job-token")
		b.endpoint.ServeHTTP(w, r)
	}))
	b.Cleanup(agent.Close)
	j.url = agent.URL
	return j
}

func byHand(r *ci.Run)   { r.Trigger = nil }
func fromFork(r *ci.Run) { r.Trust = ci.TrustUntrusted }

// send makes a request such as "POST /issues {}". A path without /api or a name is below the run's repository.
func (j job) send(request string) (status int, response string, header http.Header) {
	j.Helper()
	method, rest, _ := strings.Cut(request, " ")
	path, body, _ := strings.Cut(rest, " ")
	if !strings.HasPrefix(path, "/api/") && !strings.HasPrefix(path, "/acme/") {
		path = jobendpoint.APIPath + "/repos/acme/api" + path
	}
	req, err := http.NewRequestWithContext(j.Context(), method, j.url+path, strings.NewReader(body))
	if err != nil {
		j.Fatal(err)
	}
	req.Header.Set("Sudo", "root")
	resp, err := http.DefaultTransport.RoundTrip(req)
	if err != nil {
		j.Fatal(err)
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil || strings.Contains(string(data), forgeToken) {
		j.Errorf("%s: %s: %v", request, data, cmp.Or[any](err, "the response has the forge's token"))
	}
	return resp.StatusCode, string(data), resp.Header
}
