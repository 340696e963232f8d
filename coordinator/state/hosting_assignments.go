package state

import (
	"cmp"
	"maps"
	"slices"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Entry returns what an agent must know about one key: its own instances and
// volumes, and with routed also the route.
func (v *View) Entry(a *ci.Agent, k service.Key, routed bool) service.Entry {
	e := service.Entry{Key: k}
	if routed {
		e.Route = v.Route(k)
	}
	if e.Route != nil {
		e.Route.Egress = EgressOf(v, k)
	}
	for _, volume := range v.VolumesOf(k) {
		if volume.Deleting && volume.Agent == a.ID {
			e.DeleteVolumes = append(e.DeleteVolumes, volume.ID)
		}
		if mark, ok := markOf(volume); ok && volume.Agent == a.ID {
			if e.Marks == nil {
				e.Marks = map[string]service.VolumeMark{}
			}
			e.Marks[volume.ID] = mark
		}
	}
	if s := v.Service(k); s != nil {
		for i := range s.Instances {
			if in := &s.Instances[i]; in.Agent == a.ID {
				e.Assignments = append(e.Assignments, v.assignment(a, v.Deployment(k, in.Deployment), in))
			}
		}
		v.addURL(k, e.Assignments)
	}
	e.Assignments = append(e.Assignments, v.resolverAssignments(a, k)...)
	return e
}

// addURL gives the instances of a public service its URL, unless its file sets that variable. An agent reads
// the variables only when it creates a container, so a new URL restarts nothing.
func (v *View) addURL(k service.Key, assignments []service.Assignment) {
	const name = "SLIPWAY_SERVICE_URL"
	if len(assignments) == 0 {
		return
	}
	url := v.URL(k)
	for _, a := range assignments {
		_, own := a.Env[name]
		if url != "" && !own {
			a.Env[name] = url
		}
	}
}

func (v *View) assignment(agent *ci.Agent, d *service.Deployment, in *service.Instance) service.Assignment {
	return v.assignmentOf(agent, d, v.Release(d.Release), in)
}

func (v *View) assignmentOf(agent *ci.Agent, d *service.Deployment, r *service.Release, in *service.Instance) service.Assignment {
	mounts, withheld := DataOf(v).mountsOf(d, in), []string(nil)
	if in.Process == service.OneOff && len(mounts) == 0 {
		for _, m := range d.Config.Volumes {
			withheld = append(withheld, m.Path)
		}
	}
	d = d.For(in.Process)
	a := service.Assignment{
		ID: in.ID, Key: d.Key, Tenant: d.Tenant, Deployment: d.Number, Release: r.Name(), Commit: r.Source.SHA,
		Epoch: in.Epoch, Want: in.Want, Task: in.Task, Image: cmp.Or(r.Digest, r.Image), Config: d.Config,
		Env: v.releaseEnv(d, r), Credentials: len(d.Secrets) > 0, Restricted: true, WithheldVolumes: withheld,
	}
	a.Env["SLIPWAY_INSTANCE"] = string(in.ID)
	if in.Task {
		a.Config.User = cmp.Or(a.Config.Update.BeforeUser, a.Config.User)
	}
	a.NeedsEgress = EgressOf(v, d.Key) != nil
	a.AsksPlatforms = in.Want == service.WantPrepare && len(r.Platforms) == 0
	if in.Want == service.WantPrepare && in.Process == "" {
		a.Covered = coveredPaths(v, d)
	}
	describeProcess(v, &a, r, in)
	DataOf(v).attach(&a, d)
	switch in.Status.State {
	case service.StatePending, service.StatePulling, service.StatePrepared:
	default:
		a.Started = true
	}
	if tenant, pool := v.Tenant(d.Tenant), v.Pool(agent.Pool); tenant != nil && pool != nil {
		a.Restricted = !tenant.HasHostAccess(r.Trust, *pool)
	}
	if a.Restricted {
		a.Config.Resources.Pids = cmp.Or(a.Config.Resources.Pids, DefaultPids)
	}
	for _, m := range mounts {
		mount := service.VolumeMount{Mount: m, MustExist: true}
		if volume := v.Volume(d.Key, m.Name); volume != nil {
			mount.ID, mount.MustExist = volume.ID, volume.Created
		}
		a.Volumes = append(a.Volumes, mount)
	}
	return a
}

// coveredPaths returns where the image of a new rollout may have a VOLUME, or nil if any image will do: a deployment
// that serves must always be able to replace its instances, and a database keeps its data where Slipway has told it to.
func coveredPaths(v *View, d *service.Deployment) service.CoveredPaths {
	if d.Phase != service.PhasePulling || d.Config.Runs != "" {
		return nil
	}
	covered := d.Config.CoveredPaths()
	if d.Kind == service.KindDeploy {
		return covered
	}
	// A rollback can return to a file that is older than the key `temporary`. The newest file that has succeeded speaks for it.
	for _, newest := range v.Deployments(d.Key) {
		if newest.Kind != service.KindDeploy || newest.Phase != service.PhaseSucceeded {
			continue
		}
		for name := range covered {
			covered[name] = append(covered[name], newest.Config.For(name).Temporary...)
		}
		break
	}
	return covered
}

// MountsVolumes reports whether an instance of a deployment is a replica or a `before` command with volumes.
func MountsVolumes(d *service.Deployment, in *service.Instance) bool {
	if d == nil || in.Process != "" || len(d.Config.Volumes) == 0 {
		return false
	}
	return !in.Task || d.Config.Update.BeforeVolumes
}

// mountsOf returns the volumes of a replica, or of a `before` or one-off command that has asked for them.
func (d Data) mountsOf(dep *service.Deployment, in *service.Instance) []service.Mount {
	repairs := in.Process == service.OneOff && slices.ContainsFunc(JobsOf(d.v).Get(dep.Key, service.OneOff).Runs,
		func(run service.JobRun) bool { return run.Instance == in.ID && run.Volumes })
	if MountsVolumes(dep, in) || repairs {
		return dep.Config.Volumes
	}
	return nil
}

// DeploymentEnv returns the variables of a deployment's instances, without secrets.
func (v *View) DeploymentEnv(d *service.Deployment) map[string]string {
	return v.releaseEnv(d, v.Release(d.Release))
}

func (v *View) releaseEnv(d *service.Deployment, r *service.Release) map[string]string {
	env := map[string]string{}
	if d.Config.Port != 0 {
		env["PORT"] = strconv.Itoa(d.Config.Port)
	}
	maps.Copy(env, d.Config.Env)
	maps.Copy(env, map[string]string{
		"SLIPWAY_TENANT": string(d.Tenant), "SLIPWAY_SERVICE": d.Key.Service, "SLIPWAY_ENVIRONMENT": d.Key.Environment,
		"SLIPWAY_SANDBOX": d.Key.Sandbox, "SLIPWAY_RELEASE": r.Name(), "SLIPWAY_RELEASE_SHA": r.Source.SHA,
	})
	v.addCloudEnv(env, d)
	return env
}
