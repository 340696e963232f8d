package jobstorage

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/fleet/dispatch"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

const testQuota = 1 << 20

type bed struct {
	t        testing.TB
	store    *state.Store
	proposer *statetest.Proposer
	bucket   *objectstoretest.Fake
	service  *Service
	handler  http.Handler
}

func newBed(t testing.TB) *bed {
	b := &bed{t: t, store: state.New(), bucket: objectstoretest.Memory()}
	b.proposer = &statetest.Proposer{Store: b.store, Stamp: statetest.Clock(func() ci.ClusterTime { return 1 })}
	b.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", BootID: "b", Slots: 100}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "other", Name: "other", BootID: "b", Slots: 100}})
	log := slog.New(slog.DiscardHandler)
	mux := jobrouter.New(jobrouter.Config{
		View: b.store.View, Ready: func() error { return nil }, CatchUp: func(context.Context) error { return nil }, Log: log,
		Agent: func(r *http.Request) (ci.AgentID, error) { return ci.AgentID(r.Header.Get("Agent")), nil },
	})
	b.service = New(Config{
		Bucket: b.bucket, Root: "s3://bucket/c", View: b.store.View, CacheQuota: testQuota, Log: log,
		Seed: func(r *ci.Run, trust ci.Trust) []byte { return dispatch.CacheSeed(b.store.View(), r, trust) },
	})
	b.service.Mount(mux)
	_, b.handler = mux.Handler()
	return b
}

func (b *bed) must(op state.Op) {
	b.t.Helper()
	if _, err := b.proposer.Propose(b.t.Context(), state.Command{Actor: ci.System, Op: op}); err != nil {
		b.t.Fatalf("%s: %v", op.Name(), err)
	}
}

// run creates a run with the Actions jobs one and two, the step native, and a job named after each cache-mode.
func (b *bed) run(r ci.Run, modes ...string) ci.RunID {
	b.t.Helper()
	steps := []ci.Step{{ID: "one", Actions: &ci.ActionsStep{}}, {ID: "two", Actions: &ci.ActionsStep{}}, {ID: "native"}}
	for _, mode := range modes {
		steps = append(steps, ci.Step{ID: mode, Actions: &ci.ActionsStep{CacheMode: mode}})
	}
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci", Steps: steps})
	if err != nil {
		b.t.Fatal(err)
	}
	b.must(&parts[0])
	if r.ID, r.WorkflowHash = ci.RunID(fmt.Sprint("r", b.store.View().Index())), hash; r.Tenant == "" {
		r.Tenant = "shop"
	}
	b.must(&state.CreateRun{Run: r})
	return r.ID
}

// client makes the requests of one attempt, as its agent forwards them.
type client struct {
	*bed
	runID   ci.RunID
	step    string
	attempt ci.AttemptID
	agent   string
}

func (b *bed) start(run ci.RunID, step string) client {
	b.t.Helper()
	id := ci.AttemptID(fmt.Sprint("a", b.store.View().Index()))
	b.must(&state.QueueAttempt{Run: run, Step: step, Attempt: id, Generation: 1})
	b.must(&state.AssignAttempt{Run: run, Step: step, Attempt: id, Agent: "a"})
	return client{b, run, step, id, "a"}
}

func (b *bed) job(r ci.Run) client { return b.start(b.run(r), "one") }

func (c client) lose() {
	c.t.Helper()
	fence := c.store.View().Run(c.runID).Step(c.step).Attempt(c.attempt).Fence
	c.must(&state.LoseAttempt{Run: c.runID, Step: c.step, Attempt: c.attempt, Fence: fence, Reason: ci.ReasonAgentLost})
}

func (c client) send(method, url, body string, header ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequest(method, jobendpoint.Prefix+strings.TrimPrefix(url, jobendpoint.URL), strings.NewReader(body))
	r.Header.Set("Agent", c.agent)
	r.Header.Set(jobendpoint.HeaderAttempt, string(c.attempt))
	r.Header.Set(jobendpoint.HeaderToken, "token")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	c.handler.ServeHTTP(w, r)
	return w
}

// want fails unless a response has a status and contains a text.
func (b *bed) want(w *httptest.ResponseRecorder, status int, text string) *httptest.ResponseRecorder {
	b.t.Helper()
	if w.Code != status || !strings.Contains(w.Body.String(), text) {
		b.t.Fatalf("got %d %s, want %d with %q", w.Code, w.Body, status, text)
	}
	return w
}

const twirpPath = "/twirp/github.actions.results.api.v1."

type object = map[string]any

func (c client) call(method string, request object) *httptest.ResponseRecorder {
	data, _ := json.Marshal(request)
	return c.send("POST", twirpPath+method, string(data))
}

// field returns a field of a successful JSON response, as text.
func (b *bed) field(w *httptest.ResponseRecorder, name string) string {
	b.t.Helper()
	var fields object
	decoder := json.NewDecoder(strings.NewReader(w.Body.String()))
	if decoder.UseNumber(); w.Code/100 != 2 || decoder.Decode(&fields) != nil {
		b.t.Fatalf("got %d %s", w.Code, w.Body)
	}
	return fmt.Sprint(fields[name])
}

func (b *bed) keys(part string) (keys []string) {
	for _, key := range b.bucket.Keys() {
		if strings.Contains(key, part) {
			keys = append(keys, key)
		}
	}
	return keys
}

func (b *bed) content(key string) string {
	b.t.Helper()
	body, err := b.bucket.Get(b.t.Context(), key, 0, -1)
	if err != nil {
		b.t.Fatal(err)
	}
	data, _ := io.ReadAll(body)
	return string(data)
}

func TestOnlyLiveJobsAreServed(t *testing.T) {
	t.Parallel()
	b := newBed(t)
	run := b.run(ci.Run{})
	job, native, lost := b.start(run, "one"), b.start(run, "native"), b.start(run, "two")
	lost.lose()
	elsewhere := job
	elsewhere.agent = "other"
	b.want(job.call("ArtifactService/ListArtifacts", object{}), 200, "[]")
	for _, c := range []client{native, lost, elsewhere} {
		b.want(c.call("ArtifactService/ListArtifacts", object{}), 403, "not a running GitHub Actions job")
		b.want(c.send("GET", "/_apis/artifactcache/cache?keys=a&version=v", ""), 403, "not a running")
	}
}
