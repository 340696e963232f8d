package actionsource

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/git"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/actioncache"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

// bed is a Service in front of a git server on which private/* needs the password "secret".
type bed struct {
	*testing.T
	*statetest.Proposer
	service  *Service
	endpoint http.Handler
	repos    string
	host     string
	down     atomic.Bool
}

type linkedForge struct{ forge.Forge }

func (linkedForge) CloneCredentials(context.Context, string) (forge.Credentials, error) {
	return forge.Credentials{Username: "slipway", Password: "secret"}, nil
}

func newBed(t *testing.T) *bed {
	t.Parallel()
	b := &bed{T: t, Proposer: &statetest.Proposer{Store: state.New()}, repos: t.TempDir()}
	gitServer, cache, log := forgetest.GitHandler(t, b.repos), t.TempDir(), slog.New(slog.DiscardHandler)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch _, password, _ := r.BasicAuth(); {
		case b.down.Load():
			w.WriteHeader(http.StatusBadGateway)
		case strings.HasPrefix(r.URL.Path, "/limited/") && password != "public":
			w.WriteHeader(http.StatusTooManyRequests)
		case strings.HasPrefix(r.URL.Path, "/renamed/"):
			http.Redirect(w, r, strings.Replace(r.URL.RequestURI(), "renamed", "acme", 1), http.StatusMovedPermanently)
		case password == "expired":
			w.WriteHeader(http.StatusUnauthorized)
		case strings.HasPrefix(r.URL.Path, "/private/") && password != "secret":
			w.Header().Set("WWW-Authenticate", "Basic")
			w.WriteHeader(http.StatusUnauthorized)
		default:
			gitServer.ServeHTTP(w, r)
		}
	}))
	t.Cleanup(server.Close)
	b.host = server.URL
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", BootID: "b", Slots: 100}})
	b.set(state.ActionsSettings{})
	b.service = New(Config{
		View: b.Store.View, Proposer: b, Bucket: objectstoretest.Memory(), Prefix: "c/actions/", Log: log,
		Open: func(_ context.Context, _ ci.TenantID, _ string, s ci.Sealed) ([]byte, error) { return s.Data, nil },
		Link: func(context.Context, *ci.Repo) (forge.Forge, error) { return linkedForge{}, nil },
		Git: func(cfg forge.Config) (forge.PlainGit, error) {
			cfg.Kind, cfg.CacheDir = forge.Git, cache
			return git.New(cfg)
		},
	})
	mux := jobrouter.New(jobrouter.Config{
		View: b.Store.View, Ready: func() error { return nil }, Agent: func(*http.Request) (ci.AgentID, error) { return "a", nil }, Log: log,
	})
	b.service.Mount(mux)
	_, b.endpoint = mux.Handler()
	return b
}

func (b *bed) must(op state.Op) {
	b.Helper()
	if _, err := b.Propose(b.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.Fatalf("%s: %v", op.Name(), err)
	}
}

func (b *bed) set(s state.ActionsSettings) {
	s.Host = b.host
	b.must(&state.SetActionsSettings{Settings: s})
}

func (b *bed) create(name string) *forgetest.Clone {
	dir := filepath.Join(b.repos, name+".git")
	work := forgetest.NewClone(b, dir)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", dir)
	return work
}

// job sends the requests of an attempt, as its agent does.
type job struct {
	*bed
	id string
}

func (b *bed) start() job {
	return b.startRun(&ci.Workflow{Name: "ci", Steps: []ci.Step{{ID: "job", Actions: &ci.ActionsStep{}}}})
}

// startRun starts a workflow whose only step is "job".
func (b *bed) startRun(w *ci.Workflow) job {
	hash, parts, err := state.PackWorkflow(w)
	if err != nil {
		b.Fatal(err)
	}
	b.must(&parts[0])
	id := fmt.Sprint("id", b.Store.View().Index())
	b.must(&state.CreateRun{Run: ci.Run{ID: ci.RunID(id), Tenant: "shop", WorkflowHash: hash, Actions: &ci.ActionsRun{}}})
	b.must(&state.QueueAttempt{Run: ci.RunID(id), Step: "job", Attempt: ci.AttemptID(id), Generation: 1})
	b.must(&state.AssignAttempt{Run: ci.RunID(id), Step: "job", Attempt: ci.AttemptID(id), Agent: "a"})
	return job{b, id}
}

func (j job) RoundTrip(r *http.Request) (*http.Response, error) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(r.Method, jobendpoint.Prefix+r.URL.RequestURI(), nil)
	r.Header.Set(jobendpoint.HeaderAttempt, j.id)
	j.endpoint.ServeHTTP(w, r)
	return w.Result(), nil
}

// want fails unless a new runner of the job gets an action.yml, or an error, that contains a text.
func (j job) want(uses, text string) {
	j.Helper()
	cache := actioncache.New(actioncache.Config{Client: &http.Client{Transport: j}, Dir: j.TempDir(), Log: func(string) {}})
	read := func() ([]byte, error) {
		short, err := cache.Uses(j.Context(), uses)
		if err != nil {
			return nil, err
		}
		repo, ref, _ := strings.Cut(short, "@")
		dir, err := cache.Fetch(j.Context(), repo, ref)
		if err != nil {
			return nil, err
		}
		return os.ReadFile(filepath.Join(dir, "action.yml"))
	}
	if content, err := read(); !strings.Contains(fmt.Sprintf("%s %v", content, err), text) {
		j.Errorf("%s: got %q, %v; want %q", uses, content, err, text)
	}
}

func TestRunKeepsItsCommits(t *testing.T) {
	b := newBed(t)
	work := b.create("acme/setup")
	first := work.Commit("First", map[string]string{"action.yml": "first"})
	work.Git("tag", "--annotate", "--message", "v1", "v1")
	work.Commit("Second", map[string]string{"action.yml": "second\n- uses: " + b.host + "/acme/other@v1"})
	work.Push("main", "refs/tags/v1", "HEAD:refs/heads/v1", "HEAD:refs/heads/release/v2")
	j := b.start()
	j.want("acme/setup@v1", "first")
	j.want(b.host+"/acme/setup@release/v2", "second\n- uses: "+b.host+"/acme/other@v1")
	j.want("https://other.example/acme/setup@v1", "is not on "+b.host)
	j.want("acme/setup@"+first[:7], "must be written in full")
	j.want("acme/setup@--upload-pack=x y", "not of the form")

	work.Push("HEAD:refs/tags/v1")
	b.start().want("acme/setup@v1", "second")
	b.down.Store(true)
	j.want("ACME/setup@v1", "first")
	b.start().want("acme/setup@"+strings.ToUpper(first), "first")
	if pins := b.Store.View().Run(ci.RunID(j.id)).Actions.Pins; len(pins) != 2 || pins[0].Commit != first {
		t.Errorf("the run has the pins %v", pins)
	}

	b.set(state.ActionsSettings{Allow: []string{"!acme/setup"}})
	j.want("acme/setup@v1", "not allowed in this cluster")
	j.want("acme/setup.git@v1", "without .git")
	for i := range state.MaxActionPins - 2 {
		b.must(&state.PinAction{Run: ci.RunID(j.id), Pin: ci.ActionPin{Repo: "a/b", Ref: fmt.Sprint(i), Commit: first}})
	}
	j.want("acme/new@v1", "at most 200 different")
}

func TestPrivateRepositoryStaysPrivate(t *testing.T) {
	b := newBed(t)
	const file = ".github/workflows/build.yml"
	work := b.create("private/ci")
	commit := work.Commit("Add", map[string]string{file: "build", ".gitattributes": ".github export-ignore"})
	work.Push("main")
	url := b.host + "/private/ci.git"
	b.must(&state.LinkRepo{Repo: ci.Repo{ID: "link", Tenant: "shop", Name: url, URL: url, DefaultBranch: "main"}})
	want := func(r *Reader, ref, path, text string) {
		t.Helper()
		if got, _, err := r.Read(t.Context(), "private/ci", ref, path); !strings.Contains(fmt.Sprintf("%s %v", got, err), text) {
			t.Errorf("%+v reads %q, %v; want %q", r.user, got, err, text)
		}
	}
	reader, token := b.service.Reader, &ci.Sealed{Data: []byte("secret")}
	b.set(state.ActionsSettings{Token: token, Shared: []string{"private/other"}})
	want(reader(User{Tenant: "shop"}), commit, file, "build <nil>")
	want(reader(User{Tenant: "shop", Trust: ci.TrustUntrusted, Repo: url}), commit, file, "build <nil>")
	want(reader(User{Tenant: "shop", Trust: ci.TrustUntrusted}), commit, file, "or is private")
	want(reader(User{Tenant: "bank"}), commit, file, "or is private")

	b.set(state.ActionsSettings{Token: token, Shared: []string{"private/*"}, Allow: []string{"private/ci@main"}})
	r := reader(User{Tenant: "bank"})
	want(r, commit, file, "not allowed")
	want(r, "main", file, "build <nil>")
	want(r, commit, "missing.yml", "private/ci@main has no file missing.yml")
	b.set(state.ActionsSettings{})
	b.down.Store(true)
	_, _, err := reader(User{Tenant: "bank"}).Read(t.Context(), "private/ci", commit, file)
	if err == nil || ci.KindOf(err) != ci.Unavailable {
		t.Errorf("after sharing has ended and with the host down: %v", err)
	}
}

func TestPublicToken(t *testing.T) {
	b := newBed(t)
	for _, name := range []string{"limited/ci", "acme/ci", "private/ci"} {
		work := b.create(name)
		work.Commit("Add", map[string]string{"a.yml": "text of " + name})
		work.Push("main")
	}
	for _, c := range []struct{ name, token, repo, want string }{
		{"without a token", "", "limited/ci", "429"},
		{"the host never asks for it", "public", "limited/ci", "text of limited/ci"},
		{"a renamed repository", "public", "renamed/ci", "text of acme/ci"},
		{"a private repository", "public", "private/ci", "or is private"},
		{"an expired token", "expired", "acme/ci", "text of acme/ci"},
	} {
		var settings state.ActionsSettings
		if c.token != "" {
			settings.PublicToken = &ci.Sealed{Data: []byte(c.token)}
		}
		b.set(settings)
		text, _, err := b.service.Reader(User{Tenant: "shop"}).Read(t.Context(), c.repo, "main", "a.yml")
		if !strings.Contains(fmt.Sprintf("%s %v", text, err), c.want) {
			t.Errorf("%s: got %q, %v; want %q", c.name, text, err, c.want)
		}
	}
}

func TestCacheKeepsWhatRunsUse(t *testing.T) {
	t.Parallel()
	now := time.Now()
	object := func(commit string, days int, size int64) objectstore.Object {
		return objectstore.Object{Key: "c/actions/x-" + commit + archiveSuffix, ModTime: now.AddDate(0, 0, -days), Size: size}
	}
	pinned, recent, large, old := object("a", 200, 1), object("b", 1, 1), object("c", 2, maxCacheBytes), object("d", 91, 1)
	for _, due := range []objectstore.Object{large, old} {
		if got := expired([]objectstore.Object{due, pinned, recent}, map[string]bool{"a": true}, now); !slices.Equal(got, []string{due.Key}) {
			t.Errorf("got %v, want %s", got, due.Key)
		}
	}
}
