package backups

import (
	"bytes"
	"context"
	"log/slog"
	"net/url"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/coordinator/base/reconcile"
	"github.com/slipway-ci/slipway/coordinator/base/reconcile/reconciletest"
	"github.com/slipway-ci/slipway/coordinator/base/statetest"
	"github.com/slipway-ci/slipway/coordinator/data/databases"
	"github.com/slipway-ci/slipway/coordinator/hosting"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

var (
	shop    = service.Key{Environment: "beta", Service: "shop"}
	sandbox = service.Key{Environment: "sandbox", Service: "shop", Sandbox: "pr-1"}
	db      = service.VolumeRef{Key: shop.Companion("db"), Name: service.DatabaseVolume}
)

// world runs the leader's loops of hosting, databases and backups with two simulated agents, in a
// synctest bubble. An image named broken cannot be pulled, and one named slow never becomes healthy.
type world struct {
	t        *testing.T
	store    *state.Store
	proposer *statetest.Proposer
	bucket   *objectstoretest.Fake
	began    time.Time
	leader   *lifecycle.Tasks

	mu sync.Mutex
	// outcome is the error that agents report for a transfer. With "hang" it continues, and with "lie" the upload is incomplete.
	outcome string
	jobs    map[string]*service.TransferJob
	// size is that of the next backups, and crashes says on which volumes an instance keeps exiting.
	size    int64
	crashes map[string]bool
	// writes counts what each volume holds. A move copies it in each pass.
	writes map[string]int
	// warnings are those of all healthy instances.
	warnings string
}

func inWorld(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, store: state.New(), bucket: objectstoretest.Memory(), began: time.Now(), jobs: map[string]*service.TransferJob{}}
		w.crashes = map[string]bool{}
		w.writes = map[string]int{}
		w.proposer = &statetest.Proposer{Store: w.store, Stamp: statetest.Clock(w.now), Separate: true}
		w.must(&state.InitCluster{ID: "c"}, &state.RaiseLevel{Level: state.Level}, &state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
		w.must(&state.PutDataKeys{Keys: []ci.DataKey{{ID: "key", Tenant: "shop", WrappedBy: "first"}}})
		for name, tier := range map[string]service.Tier{"beta": service.TierStaging, "sandbox": "", "prod": service.TierProduction} {
			w.must(&state.PutEnvironment{Environment: service.Environment{Name: name, Tier: tier}, Create: true})
		}
		for _, name := range []ci.AgentID{"a", "b"} {
			w.must(&state.RegisterAgent{Agent: ci.Agent{
				ID: name, Name: string(name), Slots: 1, Executors: []string{ci.ExecutorDocker}, Capabilities: ci.Capabilities(),
				Capacity: ci.Resources{MilliCPU: 4000, Memory: 4 << 30},
			}}, &state.ReportHost{Agent: name, Incarnation: 1, Report: service.Report{Host: &service.Host{Address: string(name)}}})
		}
		w.elect()
		defer func() { _ = w.leader.Stop() }()
		test(w)
	})
}

func (w *world) now() ci.ClusterTime { return ci.ClusterTime(time.Since(w.began) + 1) }

func (w *world) view() *state.View { return w.store.View() }

func (w *world) data() state.Data { return state.DataOf(w.view()) }

// elect replaces the leader by one that knows only the state.
func (w *world) elect() {
	if w.leader != nil {
		_ = w.leader.Stop()
	}
	log := slog.New(slog.DiscardHandler)
	w.leader = lifecycle.NewTasks(w.t.Context())
	for name, run := range map[string]func(context.Context, *reconcile.Monitor) error{
		"hosting":   (&hosting.Leader{Store: w.store, Proposer: w.proposer, Now: w.now, Log: log}).Run,
		"databases": (&databases.Leader{Store: w.store, Proposer: w.proposer, Seal: w.Seal, Log: log}).Run,
		"backups": (&Leader{
			Store: w.store, Proposer: w.proposer, Vault: w, Bucket: w.bucket, Prefix: "backups/", Order: w.order, Now: w.now, Log: log,
		}).Run,
	} {
		w.leader.Go(name, func(ctx context.Context) { _ = run(ctx, reconciletest.Monitor()) })
	}
}

func (*world) Seal(_ context.Context, _ ci.TenantID, purpose string, plaintext []byte) (ci.Sealed, error) {
	return ci.Sealed{Key: "key", Data: append([]byte(purpose), plaintext...)}, nil
}

func (*world) Open(_ context.Context, _ ci.TenantID, purpose string, s ci.Sealed) ([]byte, error) {
	plaintext, ok := bytes.CutPrefix(s.Data, []byte(purpose))
	if !ok {
		return nil, ci.Errorf(ci.Invalid, "cannot open %s", purpose)
	}
	return plaintext, nil
}

func (w *world) OpenWith(ctx context.Context, _ *ci.DataKey, tenant ci.TenantID, purpose string, s ci.Sealed) ([]byte, error) {
	return w.Open(ctx, tenant, purpose, s)
}

func (*world) TransferCredentials(context.Context, *state.View, *service.Deployment) (*ci.Credentials, error) {
	return &ci.Credentials{}, nil
}

func (w *world) try(op state.Op) error {
	_, err := w.proposer.Propose(w.t.Context(), state.Command{Actor: ci.System, Op: op})
	return err
}

func (w *world) must(ops ...state.Op) {
	w.t.Helper()
	for _, op := range ops {
		if err := w.try(op); err != nil {
			w.t.Fatalf("%s: %v", op.Name(), err)
		}
	}
}

func (w *world) refuses(op state.Op, message string) {
	w.t.Helper()
	if err := w.try(op); err == nil || !strings.Contains(err.Error(), message) {
		w.t.Errorf("%s: got %v, want an error with %q", op.Name(), err, message)
	}
}

func (w *world) agentsReport(outcome string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.outcome = outcome
}

// order is an agent's part in a transfer.
func (w *world) order(ctx context.Context, agent ci.AgentID, order *service.TransferOrder) (*service.TransferStatus, error) {
	if !w.data().Reachable(agent) {
		return nil, ci.Errorf(ci.Unavailable, "agent %s does not answer", agent)
	}
	w.mu.Lock()
	if order.Start != nil {
		w.jobs[order.ID+string(agent)] = order.Start
	}
	job, outcome := w.jobs[order.ID+string(agent)], w.outcome
	status := &service.TransferStatus{Done: true, Progress: service.TransferProgress{Bytes: max(w.size, 1), Stored: 100}}
	w.mu.Unlock()
	if order.Cancel {
		return status, nil
	}
	if outcome == "" {
		w.advance(ctx, job, order, status)
	}
	if job.Recipient != "" {
		link, _ := url.Parse(order.Links[0])
		if _, err := w.bucket.Put(ctx, link.Opaque, bytes.NewReader(make([]byte, 100)), 100, objectstore.PutOptions{}); err != nil {
			return nil, err
		}
	}
	switch outcome {
	case "hang":
		select {
		case <-ctx.Done():
		case <-time.After(order.Wait):
		}
		status.Done = false
	case "lie":
		status.Progress.Stored++
	default:
		status.Error = outcome
	}
	return status, nil
}

// advance does what is specific to a kind of job. An image named next cannot use another's data.
func (w *world) advance(ctx context.Context, job *service.TransferJob, order *service.TransferOrder, status *service.TransferStatus) {
	switch {
	case job.Kind == service.TransferWAL:
		retry.Pause(ctx, time.Minute)
		status.Done = order.Close
		status.WAL = new(*job.WAL)
		status.WAL.Until = time.Now()
		if order.Close {
			status.WAL.VolumeID = ""
		}
	case job.Method.Format == service.FormatPostgresBase && job.Recipient != "":
		status.WAL = &service.WALArchive{SegmentSize: 1 << 24, From: time.Now(), Until: time.Now(), VolumeID: job.Volume.ID}
	case job.Kind == service.TransferUpgrade && job.Assignment.Image == digestOf("next"):
		status.Done = order.Pass.Final
		status.Passes = 1
	case job.Kind == service.TransferMove:
		retry.Pause(ctx, 300*time.Millisecond)
		w.mu.Lock()
		defer w.mu.Unlock()
		status.Done = order.Pass.Final
		status.Passes = order.Pass.Number
		if volume := job.Assignment.Volumes[0].ID; job.Recipient != "" {
			w.writes[order.ID] = w.writes[volume]
		} else {
			w.writes[volume] = w.writes[order.ID]
		}
	}
}

func digestOf(image string) string { return "sha256:" + id.Hash(image) }

// count returns how many jobs of a kind agents have started.
func (w *world) count(kind service.TransferKind) (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, job := range w.jobs {
		if job.Kind == kind {
			n++
		}
	}
	return n
}

// settle lets the leader and the agents work until neither has anything to do.
func (w *world) settle() {
	w.t.Helper()
	for range 200 {
		synctest.Wait()
		if !w.work("a") && !w.work("b") {
			return
		}
	}
	w.t.Fatal("the services do not settle")
}

func (w *world) pass(d time.Duration) {
	w.t.Helper()
	w.settle()
	<-time.After(d)
	w.settle()
}

// work takes each instance of an agent to its goal.
func (w *world) work(name ci.AgentID) bool {
	v := w.view()
	a := v.Agent(name)
	if a == nil || a.Away() {
		return false
	}
	var report service.Report
	for _, volume := range v.Volumes() {
		if volume.Deleting {
			report.DeletedVolumes = append(report.DeletedVolumes, volume.ID)
		}
	}
	for _, s := range v.ServicesOn(name) {
		for _, as := range v.Entry(a, s.Key, false).Assignments {
			image := v.Release(v.Deployment(s.Key, as.Deployment).Release).Image
			status := service.Status{State: service.StateHealthy, Routed: true, Digest: digestOf(image), Warnings: w.warnings}
			switch {
			case as.Want == service.WantStop:
				status.State = service.StateStopped
			case image == "broken":
				status = service.Status{State: service.StateFailed, Message: "no such image"}
			case as.Want == service.WantPrepare:
				status.State = service.StatePrepared
				for _, m := range as.Volumes {
					report.Volumes = append(report.Volumes, service.VolumeReport{ID: m.ID, Key: s.Key, Name: m.Name, Tenant: s.Tenant})
				}
			case len(as.Volumes) > 0 && w.crashes[as.Volumes[0].ID]:
				status = service.Status{State: service.StateRestarting, Restarts: probationRestarts, Message: "unknown format"}
			case image == "slow":
				status.State = service.StateStarting
			case as.Task:
				status.State = service.StateCompleted
			}
			report.Instances = append(report.Instances, service.InstanceReport{ID: as.ID, Key: s.Key, Status: status})
		}
	}
	news, changed := v.News(a, &report)
	if changed {
		w.must(&state.ReportHost{Agent: name, Incarnation: a.Incarnation, Report: news})
	}
	return changed
}

// request stores a release of shop with more top-level keys, and returns the op that deploys it.
func (w *world) request(key service.Key, keys string) *state.StartDeployment {
	w.t.Helper()
	file, problems := spec.ParseService([]byte("{ service: shop, build: ., deploy: { port: 80, before: migrate }, "+keys+" }"),
		spec.Options{})
	if file == nil {
		w.t.Fatal(problems)
	}
	release := id.New()
	w.must(&state.CreateRelease{Release: service.Release{ID: release, Tenant: "shop", Image: "shop", File: *file}})
	return &state.StartDeployment{ID: release, Key: key, Kind: service.KindDeploy, Release: release}
}

// run starts a deployment and returns it after a second.
func (w *world) run(op *state.StartDeployment) *service.Deployment {
	w.t.Helper()
	w.must(op)
	w.pass(time.Second)
	return w.view().DeploymentByID(op.Key, op.ID)
}

func (w *world) deploy(key service.Key, keys string) {
	w.t.Helper()
	if d := w.run(w.request(key, keys)); d.Phase != service.PhaseSucceeded {
		w.t.Fatalf("the deployment is %s: %s%s", d.Phase, d.Reason, w.view().Service(key).Waiting)
	}
}

// backups returns the backups of a volume in a state, newest first.
func (w *world) backups(ref service.VolumeRef, in service.TransferState) (list []*service.Transfer) {
	for _, t := range w.data().Transfers(ref) {
		if t.IsBackup() && t.State == in {
			list = append(list, t)
		}
	}
	return list
}

func (w *world) notifications() (events []string) {
	for _, n := range state.ServiceNotifications(w.view(), w.view().Service(shop)) {
		events = append(events, string(n.Event))
	}
	return events
}
