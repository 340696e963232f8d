package secrets

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
)

var admin = ci.Actor{Kind: ci.ActorToken, Name: "admin"}

// cluster is three vaults with their own key files over one state.
type cluster struct {
	*statetest.Proposer
	t      *testing.T
	store  *state.Store
	vaults []*Vault

	now  ci.ClusterTime
	log  []byte
	down map[string]bool
	runs int
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{t: t, store: state.New(), down: map[string]bool{}}
	c.Proposer = &statetest.Proposer{
		Store: c.store,
		Stamp: statetest.Clock(func() ci.ClusterTime {
			c.now = c.now.Add(time.Second)
			return c.now
		}),
		Applied: func(a statetest.Applied) { c.log = append(c.log, a.Data...) },
	}
	for range 3 {
		c.vaults = append(c.vaults, nil)
	}
	for i := range c.vaults {
		c.replace(i)
	}
	c.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
	c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	c.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "bank"}})
	c.must(&state.RegisterAgent{Agent: ci.Agent{ID: "a", Name: "a", BootID: "b", Slots: 100}})
	return c
}

// replace gives coordinator i an empty disk.
func (c *cluster) replace(i int) *Vault {
	c.vaults[i] = NewVault(Config{
		Store: c.store, Proposer: c, KeyFile: filepath.Join(c.t.TempDir(), "secrets.keys"), Transport: c, Log: slog.New(slog.DiscardHandler),
		Peers: func() []string { return []string{fmt.Sprint((i + 1) % 3), fmt.Sprint((i + 2) % 3)} },
	})
	return c.vaults[i]
}

func (c *cluster) RoundTrip(r *http.Request) (*http.Response, error) {
	if c.down[r.URL.Host] {
		return nil, errors.New("connection refused")
	}
	_, h := c.vaults[r.URL.Host[0]-'0'].PeerHandler()
	w := httptest.NewRecorder()
	h.ServeHTTP(w, r)
	return w.Result(), nil
}

func (c *cluster) must(op state.Op) {
	c.t.Helper()
	if _, err := c.Propose(c.t.Context(), state.Command{Actor: admin, Op: op}); err != nil {
		c.t.Fatalf("%s: %v", op.Name(), err)
	}
}

func (c *cluster) set(in ci.SecretInput) {
	c.t.Helper()
	if in.Tenant == "" {
		in.Tenant = "shop"
	}
	if _, err := c.vaults[0].Set(c.t.Context(), admin, in); err != nil {
		c.t.Fatal(err)
	}
}

// create creates a run of one step, with run's trust and source.
func (c *cluster) create(run ci.Run, step ci.Step) ci.RunID {
	c.t.Helper()
	step.ID = "s"
	hash, parts, err := state.PackWorkflow(&ci.Workflow{Name: "ci:trust:protected", Steps: []ci.Step{step}})
	if err != nil {
		c.t.Fatal(err)
	}
	c.must(&parts[0])
	c.runs++
	run.ID, run.Tenant, run.WorkflowHash = ci.RunID(fmt.Sprint("r", c.runs)), "shop", hash
	c.must(&state.CreateRun{Run: run})
	return run.ID
}

func (c *cluster) assign(run ci.RunID) ci.RunID {
	c.t.Helper()
	attempt := ci.AttemptID(fmt.Sprint("a", c.store.View().Index()))
	c.must(&state.QueueAttempt{Run: run, Step: "s", Attempt: attempt, Generation: c.store.View().Run(run).Steps[0].Generation})
	c.must(&state.AssignAttempt{Run: run, Step: "s", Attempt: attempt, Agent: "a"})
	return run
}

func (c *cluster) start(run ci.Run, step ci.Step) ci.RunID { return c.assign(c.create(run, step)) }

func (c *cluster) finish(run ci.RunID) {
	c.t.Helper()
	at := c.store.View().Run(run).Steps[0].Last()
	c.must(&state.LoseAttempt{Run: run, Step: "s", Attempt: at.ID, Fence: at.Fence, Reason: ci.ReasonAgentLost})
	c.must(&state.EndStep{Run: run, Step: "s", Generation: at.Generation, State: ci.StepLost, Result: at.ID})
	c.must(&state.SetRun{Run: run, State: ci.RunFailed})
}

// release asks a coordinator other than the one that stored the secrets.
func (c *cluster) release(run ci.RunID) (*ci.Credentials, error) {
	v := c.store.View()
	r := v.Run(run)
	l := &Releaser{Vault: c.vaults[1], Issuer: c.issuer()}
	return l.Release(c.t.Context(), v, r, &r.Workflow.Steps[0], r.Steps[0].Last())
}

func (c *cluster) mustRelease(run ci.RunID) *ci.Credentials {
	c.t.Helper()
	got, err := c.release(run)
	if err != nil {
		c.t.Fatal(err)
	}
	return got
}

func (c *cluster) issuer() *Issuer {
	return &Issuer{Vault: c.vaults[1], URL: func() string { return "https://ci.example.com" }}
}

func (c *cluster) snapshot() []byte {
	var b bytes.Buffer
	if err := c.store.Snapshot().Persist(&b); err != nil {
		c.t.Fatal(err)
	}
	return b.Bytes()
}

// stored returns the log and the decompressed snapshot.
func (c *cluster) stored() []byte {
	z, err := zstd.NewReader(bytes.NewReader(c.snapshot()[len("slipway-state")+1:]))
	if err != nil {
		c.t.Fatal(err)
	}
	defer z.Close()
	plain, err := io.ReadAll(z)
	if err != nil {
		c.t.Fatal(err)
	}
	return append(plain, c.log...)
}

func uses(names ...string) (s ci.Step) {
	for _, name := range names {
		s.Secrets = append(s.Secrets, ci.SecretRef{Name: name, Env: name})
	}
	return s
}
