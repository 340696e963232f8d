package state

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/fleet/scale"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/platform"
	"github.com/slipway-ci/slipway/shared/service"
)

// platformLevel is the log level from which the state knows the platforms of releases and attempts.
const platformLevel = 8

// Architectures is the rule for the hosts of a deployment's new instances and volumes. The zero value accepts every host.
type Architectures struct {
	// Image has the platforms of the release, if they are known.
	Image []string
	// Only is the one architecture that is allowed, if the image does not decide.
	Only string
}

// Allows reports whether an architecture may run the deployment.
func (r Architectures) Allows(arch string) bool {
	return platform.Runs(arch, r.Image) && (r.Only == "" || r.Only == arch)
}

// Refuses says why a host may not run the deployment, or returns "".
func (r Architectures) Refuses(a *ci.Agent) string {
	arch := platform.Arch(a)
	switch {
	case !platform.Runs(arch, r.Image):
		return fmt.Sprintf("the image is for %s, and agent %s is %s", strings.Join(r.Image, " and "), a.Name, platform.Of(a))
	case !r.Allows(arch):
		return fmt.Sprintf("the service runs on linux/%s, and agent %s is %s", r.Only, a.Name, platform.Of(a))
	}
	return ""
}

// ImageArchitectures returns the rule that only a deployment's image sets.
func ImageArchitectures(v *View, d *service.Deployment) Architectures {
	r := v.Release(d.Release)
	if r == nil {
		return Architectures{}
	}
	return Architectures{Image: r.Platforms}
}

// ArchitecturesOf returns the rule for a deployment. A service may use every platform of its image. One whose platforms
// are unknown gets a single architecture, and so does a database, because its files are not portable.
func ArchitecturesOf(v *View, d *service.Deployment) Architectures {
	rule := ImageArchitectures(v, d)
	isDatabase := d.Key.Resource() != ""
	if len(rule.Image) > 0 && !isDatabase {
		return rule
	}
	present := presentArch(v, d)
	if present != "" && isDatabase {
		rule.Only = present
		return rule
	}
	offered := OfferedArchitectures(v, d)
	rule.Only = platform.Choose(present, func(arch string) bool { return rule.Allows(arch) && slices.Contains(offered, arch) })
	return rule
}

// presentArch returns the architecture of a host that has the volumes of a deployment or has run its release, or "".
func presentArch(v *View, d *service.Deployment) string {
	var hosts []ci.AgentID
	for _, volume := range v.VolumesOf(d.Key) {
		if !volume.Deleting {
			hosts = append(hosts, volume.Agent)
		}
	}
	s := v.Service(d.Key)
	if s != nil {
		for _, in := range s.Instances {
			own := v.Deployment(d.Key, in.Deployment)
			if in.HealthySince != 0 && own != nil && own.Release == d.Release {
				hosts = append(hosts, in.Agent)
			}
		}
	}
	for _, id := range hosts {
		a := v.Agent(id)
		if a != nil {
			return platform.Arch(a)
		}
	}
	return ""
}

// OfferedArchitectures returns those of the agents and scaling groups that suit a deployment, busy or not.
func OfferedArchitectures(v *View, d *service.Deployment) (archs []string) {
	add := func(a *ci.Agent) {
		arch := platform.Arch(a)
		if !slices.Contains(archs, arch) && SuitsDeployment(v, a, d) {
			archs = append(archs, arch)
		}
	}
	for _, a := range v.Agents() {
		add(a)
	}
	for _, g := range HostingGroups(v, d) {
		add(g.AgentOf(g.LatestOffer()))
	}
	return archs
}

// SuitsDeployment reports whether an agent could run an instance if it were empty and healthy, whatever its architecture.
func SuitsDeployment(v *View, a *ci.Agent, d *service.Deployment) bool {
	env := v.Environment(d.Key.Environment)
	pool := v.Pool(a.Pool)
	if env == nil || pool == nil || !env.HasPool(a.Pool) || !pool.Serves(d.Tenant) {
		return false
	}
	hasEngine := a.Has(ci.ExecutorDocker) || a.Tags[ci.TagDockerEngine] != ""
	refusesVolumes := a.Temporary && len(d.Config.Volumes) > 0
	usable := a.State != ci.AgentGone && !ScalingOf(v).SingleUse(a) && !refusesVolumes
	return hasEngine && usable && service.Fits(d.Config.Resources, a.Capacity)
}

// HostingGroups returns the scaling groups whose next host would suit a deployment, whatever its architecture.
func HostingGroups(v *View, d *service.Deployment) []*scale.Group {
	if len(d.Config.Volumes) > 0 { // a scaled host gets no new volume
		return nil
	}
	return slices.DeleteFunc(slices.Clone(ScalingOf(v).Groups()), func(g *scale.Group) bool {
		return g.SingleUse || g.Limit() == 0 || !SuitsDeployment(v, g.AgentOf(g.LatestOffer()), d)
	})
}

// notePlatforms stores the platforms that a host has reported for a release's digest, unless the release has some.
func (x *tx) notePlatforms(release, digest, reported string) {
	r := x.view().Release(release)
	if reported == "" || r == nil || len(r.Platforms) > 0 || r.Digest != digest {
		return
	}
	noted := *r
	noted.Platforms = platform.List(strings.Split(reported, ","))
	x.t.releases.put(noted.ID, &noted)
}
