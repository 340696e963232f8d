package api

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/delivery/pipeline"
	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// maxServiceWarnings bounds the warnings of one deployment.
const maxServiceWarnings = 30

// serviceWarning is a problem that does not fail a deployment.
type serviceWarning struct{ code, text string }

type serviceWarnings []serviceWarning

func (w *serviceWarnings) add(code, format string, args ...any) {
	if next := (serviceWarning{code, fmt.Sprintf(format, args...)}); len(*w) < maxServiceWarnings && !slices.Contains(*w, next) {
		*w = append(*w, next)
	}
}

func (w *serviceWarnings) texts() (all []string) {
	for _, warning := range *w {
		all = append(all, warning.text)
	}
	return all
}

// deploymentWarnings returns the warnings of a deployment that rolls out or serves, or of one
// that has no number yet. Every command and page takes a service's warnings from here.
func deploymentWarnings(v *state.View, d *service.Deployment) *serviceWarnings {
	w := &serviceWarnings{}
	if d == nil {
		return w
	}
	s := cmp.Or(v.Service(d.Key), &service.Service{})
	if d.Number != 0 && d.Number != s.Current && d.Number != s.Target {
		return w
	}
	if d.Config.Workflow == "" {
		w.data(v, d)
		w.volumes(v, d)
		w.instances(v, s, d)
		w.listener(v, d)
		w.https(v, d)
		w.metrics(v, s, d)
		for _, id := range pipeline.RemovedSecrets(v, d) {
			w.add("secret_removed", "the service still has the value of the removed %s; set it again and restart, or deploy a release without it", id)
		}
		for _, why := range v.LostClaims(d) {
			w.add("host_displaced", "the service does not receive traffic for one of its public names: %s", why)
		}
	}
	if d.Number == s.Current {
		w.dependencies(s)
	}
	w.peers(v, d)
	w.egress(v, s, d)
	w.notifications(v, d)
	return w
}

// promotionWarnings returns the warnings of the deployment that a promotion has started or waits to start.
func promotionWarnings(v *state.View, p *promotion.Promotion) *serviceWarnings {
	if d := v.Deployment(p.Key, p.Deployment); d != nil && d.ID == p.ID { // a removed service's numbers are used again
		return deploymentWarnings(v, d)
	}
	// Until its handover, a renamed service would be warned about the host names that it is going to receive.
	renamed := slices.ContainsFunc(p.Decision.Verdict.Unmet(), func(c policy.Condition) bool { return c.Gate == policy.GateRename })
	if p.State.Final() || renamed {
		return &serviceWarnings{}
	}
	return releaseWarnings(v, p.Key, v.Release(p.Release))
}

// releaseWarnings returns the warnings that a deployment of a release would start with.
func releaseWarnings(v *state.View, k service.Key, r *service.Release) *serviceWarnings {
	if r == nil {
		return &serviceWarnings{}
	}
	d := &service.Deployment{Key: k, Tenant: r.Tenant, Config: r.File.For(k.Environment).Config}
	d.Bound = v.BindNames(d)
	return deploymentWarnings(v, d)
}

// peers names the peers that a service cannot call yet. Another tenant's service that
// refuses the call looks the same as one that is not deployed.
func (w *serviceWarnings) peers(v *state.View, d *service.Deployment) {
	caller := &service.Route{Key: d.Key, Tenant: d.Tenant, Peers: d.Config.Peers, PeersFrom: d.Config.PeersFrom}
	for _, p := range caller.Peers {
		target, url, _, _ := caller.Resolve(p.Name)
		if peer := v.Route(target); url == "" && (peer == nil || !peer.Allows(caller)) {
			w.add("peer_unavailable", "peer %s is not deployed in %s, or does not allow %s", p.Target(), target.Environment, d.Key.Service)
		}
	}
	for _, p := range d.Config.Related() {
		if v.Foreign(d, p) {
			w.add("name_foreign", "%s is ignored in peers and allow, because the name belongs to another tenant than it is bound to; "+
				"if you mean that tenant's service, write TENANT/%s", p.Qualified(), p.Name)
		}
	}
}

// volumes names the volumes that a deployment has left behind or has moved.
func (w *serviceWarnings) volumes(v *state.View, d *service.Deployment) {
	mounts := d.Config.Volumes
	for _, volume := range v.VolumesOf(d.Key) {
		mounted := slices.ContainsFunc(mounts, func(m service.Mount) bool { return m.Name == volume.Name })
		if mounted || !volume.Current() || !volume.Created || volume.Tenant != d.Tenant {
			continue
		}
		w.add("volume_unmounted", "volume %s is not mounted, and keeps its data; mount it again, or delete it with `slipway volume rm %s/%[1]s`", volume.Name, d.Key)
	}
	w.movedVolumes(v, d)
}

// previousDeployment returns the last successful deployment before d, or nil.
func previousDeployment(v *state.View, d *service.Deployment) *service.Deployment {
	for _, o := range v.Deployments(d.Key) {
		if o.Phase == service.PhaseSucceeded && (d.Number == 0 || o.Number < d.Number) {
			return o
		}
	}
	return nil
}

// movedVolumes names the volumes that the last successful deployment mounted at another path.
func (w *serviceWarnings) movedVolumes(v *state.View, d *service.Deployment) {
	before := previousDeployment(v, d)
	if before == nil || d.Kind == service.KindRollback {
		return
	}
	for _, was := range before.Config.Volumes {
		for _, now := range d.Config.Volumes {
			if now.Name == was.Name && now.Path != was.Path {
				w.add("volume_moved", "volume %s has moved from %s to %s, and its files with it; a program that still uses the old path starts empty",
					now.Name, was.Path, now.Path)
			}
		}
	}
}

// instances adds what the hosts have observed.
func (w *serviceWarnings) instances(v *state.View, s *service.Service, d *service.Deployment) {
	for i := range s.Instances {
		in := &s.Instances[i]
		if in.Deployment != d.Number || in.Task || in.Want == service.WantStop {
			continue
		}
		for line := range strings.Lines(in.Status.Warnings) {
			if line = strings.TrimSpace(line); in.Process != "" {
				line = "process " + in.Process + ": " + line
			}
			w.add("instance", "%s", line)
		}
	}
	if killed := v.Deployment(d.Key, s.Killed); killed != nil {
		w.add("stop_killed", "an instance of deployment %d did not exit within %s of its stop signal and was killed with SIGKILL; "+
			"handle the signal, or set `stop.signal` or `stop.grace`", killed.Number, killed.Config.Stop.Grace)
	}
}

// tcpPorts are the standard ports of servers that do not speak HTTP.
var tcpPorts = map[int]string{
	1433: "SQL Server", 1883: "MQTT", 3306: "MySQL", 4222: "NATS", 5432: "PostgreSQL", 5672: "AMQP",
	6379: "Redis", 9042: "Cassandra", 9092: "Kafka", 11211: "Memcached", 27017: "MongoDB",
}

// listener names what would keep clients from reaching a service.
func (w *serviceWarnings) listener(v *state.View, d *service.Deployment) {
	c := &d.Config
	speaksHTTP := c.Health.HTTP != "" && c.Health.Port == 0 // or its check fails
	if server := tcpPorts[c.Port]; server != "" && c.Protocol != service.ProtocolTCP && !speaksHTTP {
		w.add("protocol_mismatch", "port %d is usually %s, which does not speak HTTP, but the service's protocol is %s; set `protocol: tcp`",
			c.Port, server, c.Protocol)
	}
	env := v.Environment(d.Key.Environment)
	if env == nil || env.Certificate == nil || env.ExternalTLS || !c.Public {
		return
	}
	for _, entry := range append([]string{env.HostName(d.Key)}, c.AllHosts()...) {
		if host, _ := service.SplitHost(entry); !service.Covers(env.Certificate.Names, host) && !hasOwnCertificate(v, d, host) {
			w.add("certificate_mismatch", "the certificate of environment %s does not cover %s, so HTTPS clients will refuse it; "+
				"an administrator can replace it with `slipway env set %[1]s --tls-cert`", env.Name, host)
		}
	}
}
