package hosting

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

var api = service.Key{Environment: "beta", Service: "api"}

// world is a state, a leader's tracker and simulated agents. An image's name
// says how it behaves: missing, crashes, hangs, or badmigration.
type world struct {
	t       testing.TB
	store   *state.Store
	watcher *state.Watcher
	tracker *tracker
	index   uint64
	now     ci.ClusterTime
	ids     int
	tasks   map[string]int // runs of `before`, by image
	// unassigned has what hosts run after a restore without an assignment.
	unassigned map[ci.AgentID][]service.InstanceReport
	// behave, if set, can decide the next status of an instance.
	behave func(*service.Assignment, service.Status) (service.Status, bool)
	// check runs after every entry.
	check func()
}

func newWorld(t testing.TB, zones ...string) *world {
	w := &world{t: t, store: state.New(), now: 1, tasks: map[string]int{}, unassigned: map[ci.AgentID][]service.InstanceReport{}, check: func() {}}
	w.elect()
	t.Cleanup(func() { w.watcher.Close() })
	w.must(&state.InitCluster{ID: "c"})
	w.must(&state.CreateTenant{Tenant: ci.Tenant{ID: "shop"}})
	for _, name := range []string{"beta", "sandbox"} {
		w.must(&state.PutEnvironment{Environment: service.Environment{Name: name}, Create: true})
	}
	for i, zone := range zones {
		id := ci.AgentID(fmt.Sprint("a", i))
		w.must(&state.RegisterAgent{Agent: ci.Agent{
			ID: id, Name: string(id), Slots: 1, Executors: []string{ci.ExecutorDocker}, Tags: map[string]string{"zone": zone},
			Capacity: ci.Resources{MilliCPU: 4000, Memory: 4 << 30}, Capabilities: ci.BaselineCapabilities(),
		}})
		w.must(&state.ReportHost{Agent: id, Incarnation: 1, Report: service.Report{Host: &service.Host{Address: string(id)}}})
	}
	return w
}

// elect replaces the leader by one that knows only the state.
func (w *world) elect() {
	if w.watcher != nil {
		w.watcher.Close()
	}
	w.watcher, w.tracker = w.store.Watch(), newTracker()
}

func (w *world) view() *state.View { return w.store.View() }

func (w *world) try(op state.Op) error {
	w.index++
	stamp := state.Stamp{Wall: time.Unix(1e9, int64(w.now)), Cluster: w.now}
	err := w.store.Apply(w.index, state.Entry{Stamp: stamp, Commands: []state.Command{{Actor: ci.System, Op: op}}})[0]
	if ci.KindOf(err) == ci.Internal && err != nil {
		w.t.Fatal(err)
	}
	w.check()
	return err
}

func (w *world) must(op state.Op) {
	w.t.Helper()
	if err := w.try(op); err != nil {
		w.t.Fatalf("%s: %v", op.Name(), err)
	}
}

func (w *world) newID() string { w.ids++; return fmt.Sprint("id", w.ids) }

func config(replicas int) service.Config {
	return service.Config{Replicas: replicas, Port: 80, Health: service.Health{Deadline: time.Minute}, Update: service.Update{MaxParallel: 1}}
}

func withVolume(c service.Config) service.Config {
	c.Volumes = []service.Mount{{Name: "data", Path: "/data"}}
	return c
}

// request stores a release and returns the op that deploys it.
func (w *world) request(k service.Key, image string, settings service.Settings) *state.StartDeployment {
	id := w.newID()
	w.must(&state.CreateRelease{Release: service.Release{ID: id, Tenant: "shop", Image: image, File: service.File{Service: k.Service, Default: settings}}})
	return &state.StartDeployment{ID: id, Key: k, Kind: service.KindDeploy, Release: id}
}

// deploy rolls an image out to api and returns the finished deployment.
func (w *world) deploy(image string, c service.Config) *service.Deployment {
	w.t.Helper()
	return w.finish(w.request(api, image, service.Settings{Config: c}))
}

func (w *world) finish(op *state.StartDeployment) *service.Deployment {
	w.t.Helper()
	w.must(op)
	for w.settle(); w.view().Service(op.Key).Target != 0; w.settle() {
		w.advance()
	}
	return w.view().DeploymentByID(op.Key, op.ID)
}

// advance moves the clock to the leader's next timer.
func (w *world) advance() {
	w.t.Helper()
	var next ci.ClusterTime
	for _, at := range w.tracker.wake {
		if next == 0 || at < next {
			next = at
		}
	}
	if next == 0 {
		w.t.Fatalf("the leader waits without a timer: %+v", w.view().Service(api))
	}
	w.now = max(w.now, next)
}

func (w *world) lead() bool {
	changes := w.watcher.Changed()
	in := Input{View: w.view(), Now: w.now, Wall: time.Unix(1e9, int64(w.now)), LostAfter: maxLostAfter, NewID: w.newID}
	cmds := w.tracker.plan(in, changes)
	for _, c := range cmds {
		if err := w.try(c.Op); err != nil {
			w.tracker.wake[c.Op.(*state.ReconcileService).Key] = w.now
		}
	}
	return len(cmds) > 0
}

// settle runs the leader and the agents until neither has anything to do.
func (w *world) settle() {
	w.t.Helper()
	for range 1000 {
		busy := w.lead()
		for _, a := range w.view().Agents() {
			busy = w.work(a.ID) || busy
		}
		if !busy {
			return
		}
	}
	w.t.Fatalf("the service does not settle: %+v", w.view().Service(api))
}

// work takes each instance of an agent one state further.
func (w *world) work(id ci.AgentID) bool {
	v := w.view()
	a := v.Agent(id)
	if a == nil || a.Away() {
		return false
	}
	var report service.Report
	for _, s := range v.ServicesOn(id) {
		for _, as := range v.Entry(a, s.Key, false).Assignments {
			image := v.Release(v.Deployment(s.Key, as.Deployment).Release).Image
			report.Instances = append(report.Instances, service.InstanceReport{ID: as.ID, Key: s.Key, Status: w.next(&as, image, s.Instance(as.ID).Status)})
			for _, m := range as.Volumes {
				if as.Want == service.WantPrepare {
					report.Volumes = append(report.Volumes, service.VolumeReport{ID: m.ID, Key: s.Key, Name: m.Name, Tenant: s.Tenant})
				} else if as.Want == service.WantRun && !m.MustExist {
					w.t.Fatalf("instance %s may start on an empty volume", as.ID)
				}
			}
		}
	}
	w.withUnassigned(a, &report)
	news, changed := v.News(a, &report)
	if changed {
		w.must(&state.ReportHost{Agent: id, Incarnation: a.Incarnation, Report: news})
	}
	return changed
}

func (w *world) next(a *service.Assignment, image string, s service.Status) service.Status {
	if w.behave != nil {
		if next, ok := w.behave(a, s); ok {
			return next
		}
	}
	started := s.State != service.StatePending && s.State != service.StatePrepared
	switch {
	case a.Want == service.WantStop && s.State == service.StateHealthy:
		s.State = service.StateDraining
	case a.Want == service.WantStop:
		s.State = service.StateStopped
	case a.Want == service.WantKeep:
	case image == "missing":
		s.State, s.Message = service.StateFailed, "no such image"
	case a.Want == service.WantPrepare:
		s.State, s.Digest = service.StatePrepared, "sha256:"+strings.Repeat("a", 64)
	case !started:
		if s.State = service.StateStarting; a.Task {
			w.tasks[image]++
		}
	case a.Task && image == "badmigration":
		s.State, s.Message = service.StateFailed, "exit code 3"
	case a.Task:
		s.State = service.StateCompleted
	case image == "crashes":
		s.State, s.Restarts = service.StateRestarting, min(s.Restarts+1, 5)
	case image == "hangs":
	case s.State == service.StateHealthy:
		s.Routed = true
	default:
		s.State = service.StateHealthy
	}
	return s
}

// images lists the image behind each backend.
func (w *world) images(k service.Key, backends []service.Backend) string {
	v := w.view()
	var list []string
	for _, b := range backends {
		list = append(list, v.Release(v.Deployment(k, v.Service(k).Instance(b.Instance).Deployment).Release).Image)
	}
	return strings.Join(list, " ")
}

func (w *world) serving() string { return w.images(api, w.view().Route(api).Backends) }

func (w *world) wantServing(want string) {
	w.t.Helper()
	if got := w.serving(); got != want {
		w.t.Fatalf("serving %q, want %q: %+v", got, want, w.view().Service(api))
	}
}

// neverBelow fails the test if api ever has fewer backends.
func (w *world) neverBelow(n int) {
	w.check = func() {
		if got := len(w.view().Route(api).Backends); got < n {
			w.t.Fatalf("only %d backends, want at least %d: %+v", got, n, w.view().Service(api))
		}
	}
}
