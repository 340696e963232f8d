package shardplan

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/runs/results"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
	"github.com/slipway-ci/slipway/shared/spec"
)

const root = "s3://bucket/cluster"

// bed is the real state and report reader, with the test as the engine and the agent.
type bed struct {
	testing.TB
	proposer *statetest.Proposer
	bucket   *objectstoretest.Fake
	ids      int
}

func newBed(t testing.TB) *bed {
	b := &bed{TB: t, proposer: &statetest.Proposer{Store: state.New()}, bucket: objectstoretest.Memory()}
	b.must(&state.InitCluster{ID: "cluster", Seed: []byte("seed")})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	b.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "other"}})
	b.must(&state.RegisterAgent{Agent: ci.Agent{ID: "agent", Name: "host", BootID: "boot", Slots: 1000}})
	return b
}

func (b *bed) view() *state.View { return b.proposer.Store.View() }

func (b *bed) check(err error) {
	b.Helper()
	if err != nil {
		b.Fatal(err)
	}
}

func (b *bed) must(op state.Op) {
	b.Helper()
	_, err := b.proposer.Propose(b.Context(), state.Command{Actor: ci.System, Op: op})
	b.check(err)
}

func (b *bed) id() string {
	b.ids++
	return fmt.Sprintf("%026d", b.ids)
}

// config is that of a coordinator that has cached nothing.
func (b *bed) config() Config {
	return Config{
		View: b.view, Proposer: b.proposer, Read: results.New(b.bucket, root).Read, Log: slog.New(slog.DiscardHandler),
		Lists:   Lists{b.bucket, root},
		CatchUp: func(context.Context) error { return nil },
		Agent:   func(r *http.Request) (ci.AgentID, error) { return ci.AgentID(r.Header.Get("Agent")), nil },
	}
}

// submit creates a run whose step "test" has further keys. The run may give a tenant, trust and source.
func (b *bed) submit(keys string, run ci.Run) ci.RunID {
	b.Helper()
	w, problems := spec.Parse([]byte("name: ci\ntimeout: 1h\nsteps: [{ id: test, image: i, run: r, tests: junit.xml, "+keys+" }]"), spec.Options{})
	if w == nil {
		b.Fatal(problems)
	}
	hash, parts, err := state.PackWorkflow(w)
	b.check(err)
	b.must(&parts[0])
	run.ID, run.WorkflowHash = ci.RunID(b.id()), hash
	if run.Tenant == "" {
		run.Tenant = "shop"
	}
	b.must(&state.CreateRun{Run: run})
	return run.ID
}

// start begins an attempt of the i-th step.
func (b *bed) start(run ci.RunID, i int) state.AttemptRef {
	b.Helper()
	s := b.view().Run(run).Steps[i]
	ref := state.AttemptRef{Run: run, Step: s.ID, Attempt: ci.AttemptID(b.id())}
	b.must(&state.QueueAttempt{Run: run, Step: s.ID, Attempt: ref.Attempt, Generation: s.Generation})
	b.must(&state.AssignAttempt{Run: run, Step: s.ID, Attempt: ref.Attempt, Agent: "agent"})
	b.must(&state.AcceptAttempt{Run: run, Step: s.ID, Attempt: ref.Attempt, Fence: b.view().Fence(), Agent: "agent", Incarnation: 1})
	return ref
}

// finish ends an attempt with a report of these test cases.
func (b *bed) finish(ref state.AttemptRef, outcome ci.AttemptState, cases string) {
	b.Helper()
	r := b.view().Run(ref.Run)
	a := r.Step(ref.Step).Attempt(ref.Attempt)
	text := "<testsuite>" + cases + "</testsuite>"
	sum := sha256.Sum256([]byte(text))
	file := ci.Artifact{Path: "_reports/junit/junit.xml", Size: int64(len(text)), SHA256: hex.EncodeToString(sum[:])}
	key := logpath.New(root, r.Tenant, r.ID, ref.Step, a.Number, a.Fence).Artifact(file.Path)
	_, err := b.bucket.Put(b.Context(), key, strings.NewReader(text), file.Size, objectstore.PutOptions{})
	b.check(err)
	b.must(&state.ReportAttempt{
		Run: r.ID, Step: ref.Step, Attempt: a.ID, Fence: a.Fence, Agent: "agent", Phase: state.PhaseFinal, Outcome: outcome, Artifacts: []ci.Artifact{file},
	})
}

// record adds a run whose first step has passed with these test cases.
func (b *bed) record(keys string, run ci.Run, cases string) {
	b.Helper()
	b.finish(b.start(b.submit(keys, run), 0), ci.AttemptSucceeded, cases)
}

func passed(name string, seconds float64) string {
	return fmt.Sprintf(`<testcase name="%s" time="%g"/>`, name, seconds)
}

func failed(name string, seconds float64) string {
	return fmt.Sprintf(`<testcase name="%s" time="%g"><failure/></testcase>`, name, seconds)
}

func request(names ...string) testsplit.Request {
	return testsplit.Request{Tests: slices.Sorted(slices.Values(names))}
}

// split returns the plan that the first step of a new run gets.
func (b *bed) split(keys string, run ci.Run, names ...string) testsplit.Answer {
	b.Helper()
	a, err := New(b.config()).Split(b.Context(), b.start(b.submit(keys, run), 0), request(names...))
	b.check(err)
	return a
}
