package state

import (
	"cmp"
	"fmt"
	"maps"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() { addOp[ScaleProcess](4) }

// ScaleProcess overrides the replicas of an entry of `processes`, until a deployment changes the number in the file.
type ScaleProcess struct {
	Key      service.Key
	Process  string
	Replicas *int `json:",omitempty"` // nil ends the override
}

// Name returns "process.scale".
func (*ScaleProcess) Name() string { return "process.scale" }

func (o *ScaleProcess) apply(x *tx) error {
	old, err := x.service(o.Key)
	if err != nil {
		return err
	}
	v := x.view()
	current := v.Deployment(o.Key, old.Current)
	switch {
	case current == nil || old.Removing:
		return ci.Errorf(ci.Conflict, "cannot scale %s: it has no running deployment", o.Key)
	case old.Target != 0:
		return ci.Errorf(ci.Conflict, "cannot scale %s while deployment %d is rolling out", o.Key, old.Target)
	case len(old.Newer()) > 0:
		return ci.Errorf(ci.Conflict,
			"cannot scale %s: it runs a release that is newer than the restored snapshot; deploy a release first", o.Key)
	case current.Config.Process(o.Process) == nil:
		return ci.FieldErrorf(ci.NotFound, "process", "%s has no process %q; see `slipway service show %s`",
			o.Key, ci.Cut(o.Process, maxName), o.Key.Environment)
	case o.Replicas != nil && (*o.Replicas < 0 || *o.Replicas > service.MaxReplicas):
		return ci.FieldErrorf(ci.Invalid, "replicas", "a process has 0 to %d replicas", service.MaxReplicas)
	}
	s, d := editService(old), current.For(o.Process)
	s.ProcessScale = map[string]service.ProcessScale{}
	maps.Copy(s.ProcessScale, old.ProcessScale)
	if delete(s.ProcessScale, o.Process); o.Replicas != nil {
		s.ProcessScale[o.Process] = service.ProcessScale{Replicas: *o.Replicas, Configured: d.Config.Replicas}
	}
	if maps.Equal(s.ProcessScale, old.ProcessScale) {
		return nil
	}
	if o.Replicas == nil && d.Config.Autoscale.On() { // the autoscaler continues from the replicas that run
		setScaling(s, o.Process, service.Scaling{Replicas: old.Replicas(d)})
	}
	if s.Replicas(d) > old.Replicas(d) { // scaling down is allowed above the quota
		if err := cmp.Or(admitService(v, s, current, s.Replicas(current)), v.checkCounted(d)); err != nil {
			return err
		}
	}
	x.putService(s)
	describe := func(s *service.Service) string {
		return fmt.Sprintf("%s, process %s: %d replicas", s.Key, o.Process, s.Replicas(d))
	}
	x.record(ci.AuditEntry{Action: "service.scale", Tenant: s.Tenant, Before: describe(old), After: describe(s)}, true)
	return nil
}

// fullNeed returns the quota that a deployment needs: that of its replicas and its processes, and
// room for its largest job. Only a manual start runs a job in a sandbox. s may be nil.
func fullNeed(s *service.Service, d *service.Deployment, replicas int) ci.Resources {
	need := cmp.Or(s, &service.Service{}).ProcessResources(d)
	need.MilliCPU += int64(replicas) * d.Config.Resources.MilliCPU
	need.Memory += int64(replicas) * d.Config.Resources.Memory
	if d.Key.Sandbox == "" {
		need = need.Add(d.Config.LargestJob())
	}
	return need
}

// processReplicas returns the replicas of all processes of a deployment. s may be nil.
func processReplicas(s *service.Service, d *service.Deployment) (n int) {
	for _, p := range d.Config.Processes {
		n += cmp.Or(s, &service.Service{}).Replicas(d.For(p.Name))
	}
	return n
}

// provesHealth reports whether an instance shows that its release works. A process does so only if
// the service file gives `deploy` no replicas, or a worker could soak for a web server that is down.
func provesHealth(d *service.Deployment, in *service.Instance) bool {
	return in.Process == "" || d.Config.Replicas == 0
}

// keptProcessScale returns the overrides that outlast a successful deployment.
func keptProcessScale(s *service.Service, d *service.Deployment) (kept map[string]service.ProcessScale) {
	for name, scale := range s.ProcessScale {
		if p := d.Config.Process(name); p != nil && p.Replicas == scale.Configured {
			if kept == nil {
				kept = map[string]service.ProcessScale{}
			}
			kept[name] = scale
		}
	}
	return kept
}

// describeProcess narrows an assignment to the process, job or one-off command that its instance runs.
func describeProcess(v *View, a *service.Assignment, r *service.Release, in *service.Instance) {
	a.Process, a.Config = in.Process, a.Config.For("")
	for _, f := range a.Config.Files {
		if f.Source != "" {
			if a.Contents == nil {
				a.Contents = map[string][]byte{}
			}
			a.Contents[f.Source] = r.File.Contents[f.Source]
		}
	}
	if in.Process == "" {
		return
	}
	a.Env["SLIPWAY_PROCESS"] = in.Process
	if !in.Task {
		return
	}
	for _, run := range JobsOf(v).Get(a.Key, in.Process).Runs {
		switch {
		case run.Instance != in.ID:
		case in.Process == service.OneOff:
			a.Config.Command, a.Terminal = run.Command, run.Terminal
		case !run.Tick.IsZero():
			a.Env["SLIPWAY_JOB_TICK"] = run.Tick.UTC().Format("2006-01-02T15:04:05Z")
		}
	}
}
