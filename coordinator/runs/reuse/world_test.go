package reuse

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/fleet/scheduler"
	"github.com/slipway-ci/slipway/coordinator/runs/engine"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/spec"
	"github.com/slipway-ci/slipway/shared/workflow/expr"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const root = "s3://bucket/cluster"

// world has the real state, engine and loop, and an agent whose steps report a digest of all that they see.
type world struct {
	t        *testing.T
	proposer *statetest.Proposer
	bucket   *objectstoretest.Fake
	stop     func()

	yaml    string
	files   map[string]string
	vars    map[string]string
	params  map[string]string
	images  map[string]string
	secret  string
	commits map[string][]File
	// fails names the steps that exit with 1, and during is called while a step runs.
	fails  map[string]bool
	during func(r *ci.Run, step string)
}

func inWorld(t *testing.T, yaml string, test func(w *world)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			t: t, proposer: &statetest.Proposer{Store: state.New()}, bucket: objectstoretest.Memory(), yaml: yaml,
			files: map[string]string{"a/main": "1", "b/main": "1"}, vars: map[string]string{}, params: map[string]string{},
			images: map[string]string{"go": "sha256:1", "db": "sha256:2"}, commits: map[string][]File{}, fails: map[string]bool{},
		}
		w.must(&state.InitCluster{ID: "c", Seed: []byte("seed")})
		w.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
		w.must(&state.RegisterAgent{Agent: ci.Agent{
			ID: "host", Name: "host", BootID: "b", Slots: 100, Queues: []string{"default"}, Executors: []string{ci.ExecutorDocker},
			Capabilities: ci.Capabilities(),
		}})
		w.lead()
		defer func() { w.stop() }()
		test(w)
	})
}

func (w *world) view() *state.View { return w.proposer.Store.View() }

func (w *world) now() ci.ClusterTime { return ci.ClusterTime(time.Now().UnixNano()) }

// advance lets virtual time pass.
func (w *world) advance(d time.Duration) { time.Sleep(d) }

func (w *world) must(op state.Op) {
	w.t.Helper()
	time.Sleep(time.Millisecond)
	_, err := w.proposer.Propose(w.t.Context(), state.Command{Actor: ci.System, Op: op})
	if err != nil {
		w.t.Fatalf("%s: %v", op.Name(), err)
	}
}

// lead starts a term.
func (w *world) lead() {
	loop := &Loop{
		Platforms: scheduler.Platforms,
		Store:     w.proposer.Store, Proposer: w.proposer, Now: w.now, Bucket: w.bucket, Root: root, Log: slog.New(slog.DiscardHandler),
		Commit: func(_ context.Context, r *ci.Run) ([]File, error) { return slices.Clone(w.commits[r.Source.SHA]), nil },
		Logins: func(context.Context, *state.View, *ci.Run, *ci.Step, ci.ClusterTime) ([]ci.RegistryLogin, error) {
			return nil, nil
		},
		RemoteImage: func(_ context.Context, image string, _ []ci.RegistryLogin) (string, error) {
			return w.images[image], nil
		},
		Order: func(_ context.Context, _ ci.AgentID, o *pb.AgentOrder, _ time.Duration) (*pb.AnswerRequest, error) {
			var q orders.ImageQuery
			err := json.Unmarshal(o.GetConsole(), &q)
			return &pb.AnswerRequest{Console: []byte(w.images[q.Image])}, err
		},
	}
	ctx, cancel := context.WithCancel(w.t.Context())
	done := make(chan error)
	go func() { done <- loop.Run(ctx, reconciletest.Monitor()) }()
	w.stop = func() {
		cancel()
		err := <-done
		if err != nil {
			w.t.Error(err)
		}
	}
}

func (w *world) setSecret(value string) {
	w.secret = value
	if len(w.view().Secrets("shop", ci.SecretValue)) == 0 {
		w.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "key", Tenant: "shop", WrappedBy: "k", Wrapped: []byte("w")}}})
	}
	w.must(&state.SetSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "TOKEN"}, Value: ci.Sealed{Key: "key", Data: []byte(value)}})
}

type runOption func(*ci.Run)

func noCache(r *ci.Run) { r.NoCache = true }

func trusted(trust ci.Trust, ref string) runOption {
	return func(r *ci.Run) {
		r.Trust = trust
		r.Source.Ref = ref
	}
}

// run commits the files, and takes a run to its end.
func (w *world) run(options ...runOption) *ci.Run {
	w.t.Helper()
	workflow, problems := spec.Parse([]byte(w.yaml), spec.Options{File: "ci.yaml"})
	if workflow == nil {
		w.t.Fatal(problems)
	}
	hash, parts, err := state.PackWorkflow(workflow)
	if err != nil {
		w.t.Fatal(err)
	}
	w.must(&parts[0])
	sha := fmt.Sprintf("%040x", len(w.commits))
	for name, content := range w.files {
		w.commits[sha] = append(w.commits[sha], File{Path: name, Content: content})
	}
	r := ci.Run{
		ID: ci.RunID(id.New()), Tenant: "shop", WorkflowHash: hash, Params: maps.Clone(w.params), Vars: maps.Clone(w.vars),
		Source:  ci.Source{Repo: "https://example.com/shop", SHA: sha, Ref: "refs/heads/main"},
		Trigger: &ci.Trigger{Repo: "link", Event: ci.OnPush, File: "ci.yaml"},
	}
	for _, option := range options {
		option(&r)
	}
	w.must(&state.CreateRun{Run: r})
	return w.finish(r.ID)
}

func (w *world) finish(run ci.RunID) *ci.Run {
	w.t.Helper()
	for range 1000 {
		synctest.Wait()
		r := w.view().Run(run)
		if r.State.Terminal() {
			return r
		}
		ops, _ := engine.Advance(r, w.now(), func() ci.AttemptID { return ci.AttemptID(id.New()) }, nil)
		for _, op := range ops {
			w.must(op)
		}
		queued := slices.IndexFunc(r.Steps, func(s *ci.StepRun) bool { return s.State == ci.StepQueued })
		if len(ops) == 0 && queued >= 0 {
			w.execute(run, r.Steps[queued].ID)
		}
		time.Sleep(10 * time.Millisecond)
	}
	w.t.Fatalf("run %s does not end", run)
	return nil
}

// execute plays the scheduler and the agent.
func (w *world) execute(run ci.RunID, step string) {
	w.t.Helper()
	attempt := w.view().Run(run).Step(step).Last().ID
	w.must(&state.AssignAttempt{Run: run, Step: step, Attempt: attempt, Agent: "host"})
	r := w.view().Run(run)
	at := r.Step(step).Last()
	w.must(&state.AcceptAttempt{Run: run, Step: step, Attempt: attempt, Fence: at.Fence, Agent: "host", Incarnation: w.view().Agent("host").Incarnation})
	def, err := expr.RenderStep(r, r.Workflow.Step(step))
	if err != nil {
		w.t.Fatal(err)
	}
	seen := fmt.Sprintf("%x", sha256.Sum256([]byte(w.visible(r, &def))))
	report := &state.ReportAttempt{
		Run: run, Step: step, Attempt: attempt, Fence: at.Fence, Agent: "host", Incarnation: w.view().Agent("host").Incarnation, Phase: state.PhaseFinal,
		Outcome: ci.AttemptSucceeded, Outputs: map[string]string{"seen": seen}, ImageDigest: w.images[def.Image],
		StartedAt: time.Now(), FinishedAt: time.Now().Add(10 * time.Second),
	}
	for _, service := range def.Services {
		report.ServiceDigests = append(report.ServiceDigests, w.images[service.Image])
	}
	if len(def.Artifacts) > 0 {
		report.Artifacts = w.upload(logpath.Of(root, r, step, at), seen, def.Artifacts[0].Expire)
	}
	if w.fails[step] || len(w.view().UnavailableSecrets(r, &def, at.Trust, at.AssignedAt)) > 0 {
		report.Outcome = ci.AttemptFailed
	}
	if w.during != nil {
		w.during(r, step)
	}
	w.must(report)
}

// visible describes what a step sees. It shares no code with the key, apart from the list of withheld variables.
func (w *world) visible(r *ci.Run, def *ci.Step) string {
	env := expr.Variables(r, def.ID)
	maps.Copy(env, def.Env)
	maps.Copy(env, map[string]string{"SLIPWAY_SHA": r.Source.SHA, "SLIPWAY_REF": r.Source.Ref, "SLIPWAY_RUN_ID": string(r.ID)})
	for _, name := range Withheld(r, def) {
		delete(env, name)
	}
	seen := []any{def.Run, env, w.images[def.Image]}
	for _, name := range slices.Sorted(maps.Keys(w.files)) {
		below := func(dir string) bool { return strings.HasPrefix(name, dir+"/") }
		if len(def.Sources) == 0 || slices.ContainsFunc(def.Sources, below) {
			seen = append(seen, name, w.files[name])
		}
	}
	for _, service := range def.Services {
		seen = append(seen, w.images[service.Image])
	}
	for _, input := range def.Inputs {
		seen = append(seen, r.Step(input.Step).Last().Artifacts)
	}
	if len(def.Secrets) > 0 {
		seen = append(seen, w.secret)
	}
	return fmt.Sprint(seen...)
}

func (w *world) upload(at logpath.Path, content string, expire time.Duration) []ci.Artifact {
	file := logpath.ManifestFile{Path: "out", Size: int64(len(content)), SHA256: content, Mode: 0o644}
	if expire > 0 {
		file.Expires = time.Now().Add(expire)
	}
	m := logpath.Manifest{Files: []logpath.ManifestFile{file}}
	w.put(at.Artifact("out"), []byte(content))
	w.put(at.Manifest(), encode(m))
	return m.Artifacts()
}

func (w *world) put(key string, data []byte) {
	w.t.Helper()
	_, err := w.bucket.Put(w.t.Context(), key, bytes.NewReader(data), int64(len(data)), objectstore.PutOptions{})
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) wantHit(r *ci.Run, step string, from *ci.Run) {
	w.t.Helper()
	s := r.Step(step)
	got := s.ReusedFrom()
	if s.State != ci.StepPassed || got == nil || got.Run != from.ID {
		w.t.Fatalf("step %s is %s with %+v and %+v, want the result of %s", step, s.State, got, s.Reuse, from.ID)
	}
}

func (w *world) wantMiss(r *ci.Run, step, why string) {
	w.t.Helper()
	s := r.Step(step)
	if s.ReusedFrom() != nil || s.Reuse == nil || !strings.Contains(s.Reuse.Miss, why) {
		w.t.Fatalf("step %s has %+v, want a miss with %q", step, s.Reuse, why)
	}
}
