package state

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Environment returns an environment, or nil.
func (v *View) Environment(name string) *service.Environment {
	e, _ := v.t.environments.get(name)
	return e
}

// Environments returns all environments by name.
func (v *View) Environments() (list []*service.Environment) {
	v.t.environments.scan(func(_ string, e *service.Environment) bool { list = append(list, e); return true })
	return list
}

// EnvironmentsOf returns the environments that use a pool.
func (v *View) EnvironmentsOf(pool string) []*service.Environment {
	return slices.DeleteFunc(v.Environments(), func(e *service.Environment) bool { return !e.HasPool(pool) })
}

// Host returns an agent's proxy, or nil if the agent has not reported one.
func (v *View) Host(id ci.AgentID) *service.Host {
	h, _ := v.t.hosts.get(id)
	return h
}

// Hosts returns the proxies of the agents that are members of the cluster.
func (v *View) Hosts() (list []*service.Host) {
	v.t.hosts.scan(func(id ci.AgentID, h *service.Host) bool {
		if a := v.Agent(id); a != nil && a.State != ci.AgentGone {
			list = append(list, h)
		}
		return true
	})
	return list
}

// Release returns the release with an ID, or nil.
func (v *View) Release(id string) *service.Release {
	r, _ := v.t.releases.get(id)
	return r
}

// Releases returns the retained releases of a service, newest first, including the deleted ones.
func (v *View) Releases(name string) (list []*service.Release) {
	v.t.releases.indexes[releasesByNumber].ascend(name+sep, func(s string) bool {
		list = append(list, v.Release(split(s)[2]))
		return true
	})
	slices.Reverse(list)
	return list
}

// FindRelease returns a service's release by its name (r12), number or ID, or nil.
func (v *View) FindRelease(name, release string) *service.Release {
	for _, r := range v.Releases(name) {
		if r.ID == release || strconv.Itoa(r.Number) == strings.TrimPrefix(release, "r") {
			return r
		}
	}
	return nil
}

// ServiceOwner returns the tenant that owns a service name, or "" if it is free.
// The first release takes the name, and claimName frees it once it is abandoned.
func (v *View) ServiceOwner(name string) (tenant ci.TenantID) {
	name = service.Key{Service: name}.Owner().Service
	v.t.releases.indexes[releasesByNumber].ascend(name+sep, func(s string) bool {
		tenant = v.Release(split(s)[2]).Tenant
		return false
	})
	return tenant
}

// ServiceNames returns the service names that a tenant owns, in order.
func (v *View) ServiceNames(tenant ci.TenantID) (names []string) {
	v.t.releases.indexes[releasesByTenant].ascend(string(tenant)+sep, func(s string) bool {
		if name := split(s)[1]; (service.Key{Service: name}).Resource() == "" {
			names = append(names, name)
		}
		return true
	})
	return slices.Compact(names)
}

// Service returns a service in an environment, or nil.
func (v *View) Service(k service.Key) *service.Service {
	s, _ := v.t.services.get(k)
	return s
}

// Services returns the services and sandboxes of all tenants, by key.
func (v *View) Services() (list []*service.Service) {
	v.t.services.scan(func(_ service.Key, s *service.Service) bool { list = append(list, s); return true })
	return list
}

// ServicesOf returns a tenant's services and sandboxes.
func (v *View) ServicesOf(tenant ci.TenantID) []*service.Service {
	return v.servicesBy(servicesByTenant, string(tenant))
}

// ServicesOn returns the services that have an instance on an agent.
func (v *View) ServicesOn(id ci.AgentID) []*service.Service {
	return v.servicesBy(servicesByAgent, string(id))
}

func (v *View) servicesBy(index int, value string) (list []*service.Service) {
	v.t.services.indexes[index].ascend(value+sep, func(s string) bool {
		list = append(list, v.Service(service.ParseKey(split(s)[1])))
		return true
	})
	return list
}

// IsStablePeer reports whether a sandbox calls the service's verified deployment.
func (v *View) IsStablePeer(k service.Key) bool {
	return v.t.services.indexes[servicesByStablePeer].has(k.String())
}

// Deployment returns a deployment by its number, or nil.
func (v *View) Deployment(k service.Key, number int) *service.Deployment {
	d, _ := v.t.deployments.get(deploymentKey{k, number})
	return d
}

// Deployments returns the retained history of a service in an environment, newest first.
func (v *View) Deployments(k service.Key) (list []*service.Deployment) {
	v.t.deployments.descend(deploymentKey{k, math.MaxInt}, func(at deploymentKey, d *service.Deployment) bool {
		if at.key == k {
			list = append(list, d)
		}
		return at.key == k
	})
	return list
}

// DeploymentByID returns the deployment that StartDeployment created with an ID, or nil.
func (v *View) DeploymentByID(k service.Key, id string) *service.Deployment {
	for _, d := range v.Deployments(k) {
		if d.ID == id {
			return d
		}
	}
	return nil
}

// activeDeployments returns the current deployment and the one that is rolling out, if any.
func (v *View) activeDeployments(s *service.Service) (list []*service.Deployment) {
	for _, number := range []int{s.Current, s.Target} {
		if d := v.Deployment(s.Key, number); d != nil {
			list = append(list, d)
		}
	}
	return list
}

// Volumes returns the volumes of all tenants, by key and name.
func (v *View) Volumes() []*service.Volume { return v.volumesAt("") }

// VolumesOf returns the volumes of a service in an environment, by name.
func (v *View) VolumesOf(k service.Key) []*service.Volume { return v.volumesAt(k.String() + sep) }

// Volume returns a service's volume by name, or nil.
func (v *View) Volume(k service.Key, name string) *service.Volume {
	if list := v.volumesAt(join(k.String(), name) + sep); len(list) > 0 {
		return list[0]
	}
	return nil
}

func (v *View) volumesAt(prefix string) (list []*service.Volume) {
	v.t.volumes.indexes[volumesByKey].ascend(prefix, func(s string) bool {
		volume, _ := v.t.volumes.get(split(s)[2])
		list = append(list, volume)
		return true
	})
	return list
}

// PinnedSecret returns the version of a secret that a deployment uses, or nil.
func (v *View) PinnedSecret(p service.PinnedSecret) *ci.Secret {
	s, _ := v.t.secretVersions.get(secretKey{p.ID, p.Version})
	return s
}

// HealthyInstances returns how many instances of a service receive traffic on responsive hosts.
func (v *View) HealthyInstances(s *service.Service) (n int) {
	for i := range s.Instances {
		in := &s.Instances[i]
		if a := v.Agent(in.Agent); in.Serves() && !in.Standby && a != nil && !a.Away() {
			n++
		}
	}
	for _, b := range v.NewerBackends(s) {
		if !b.Suspect {
			n++
		}
	}
	return n
}
