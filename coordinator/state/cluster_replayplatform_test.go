package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/delivery/policy"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file simulates the users, agents and leader loops of a cluster with services. Each action reads the
// state, so that most of its commands are accepted. There are few names, so that they often collide.

var (
	simulatedHosts = []ci.AgentID{"east", "west", "old"}
	simulatedLinks = []ci.RepoID{"api", "web", "blog"} // each has the service of its name
	simulatedKey   = ci.Sealed{Key: "shop", Data: []byte{1}}
)

func tenantOfLink(link ci.RepoID) ci.TenantID {
	if link == "blog" {
		return "bank"
	}
	return "shop"
}

func (g *logGenerator) setUpPlatform() {
	g.raise(g.level)
	g.propose(&InitCluster{ID: "c1", Seed: []byte("seed")})
	g.propose(&StartAuditChain{})
	for _, tenant := range []ci.TenantID{"shop", "bank"} {
		g.propose(&CreateTenant{Tenant: ci.Tenant{ID: tenant}})
		g.propose(&PutDataKeys{Keys: []ci.DataKey{{ID: string(tenant), Tenant: tenant, WrappedBy: "wk", Wrapped: []byte("w")}}})
		g.setSecret(tenant, "beta", "key")
		g.setSecret(tenant, "prod", "key")
	}
	g.propose(&PutEnvironment{Environment: service.Environment{Name: "beta", Tier: service.TierStaging}, Create: true})
	g.propose(&PutEnvironment{Environment: service.Environment{Name: "prod", Tier: service.TierProduction}, Create: true})
	g.propose(&PutForge{Forge: ci.Forge{Name: "hub"}})
	for i, link := range simulatedLinks {
		name := "acme/" + string(tenantOfLink(link)) // the first two share a repository
		g.propose(&LinkRepo{Repo: ci.Repo{
			ID: link, Tenant: tenantOfLink(link), Forge: "hub", ForgeID: int64(i/2 + 1), Name: name, Dir: string(link),
			URL: "https://hub.example/" + name, DefaultBranch: "main",
		}})
	}
	for _, id := range simulatedHosts {
		g.registerHost(id)
	}
}

// playPlatform adds about n entries.
func (g *logGenerator) playPlatform(n int) {
	var actions []func(*View)
	for _, a := range []struct {
		weight int
		action func(*View)
	}{
		{5, g.release},
		{9, g.deploy},
		{8, g.rollOut},
		{3, g.reportInstances},
		{3, g.reportVolumes},
		{3, g.changeService},
		{1, g.removeService},
		{2, g.changeHost},
		{3, g.changeTenant},
		{6, g.startTransfer},
		{6, g.advanceTransfer},
		{2, g.changeVolume},
		{3, g.requestPromotion},
		{8, g.advancePromotion},
		{3, g.changeRepo},
		{3, g.movePull},
		{3, g.build},
		{2, g.changeSandbox},
		{1, g.previewPull},
		{2, g.exceedQuota},
		{1, g.contestHost},
		{1, g.rollBack},
		{1, g.restoreDuringUpgrade},
	} {
		actions = append(actions, slices.Repeat([]func(*View){a.action}, a.weight)...)
	}
	end := len(g.log.Entries) + n
	for len(g.log.Entries) < end {
		g.passTime()
		oneOf(g, actions...)(g.store.View())
	}
}

func (g *logGenerator) setSecret(tenant ci.TenantID, environment, name string) {
	id := ci.SecretID{Tenant: tenant, Kind: ci.EnvironmentSecret(environment), Name: name}
	g.propose(&SetSecret{ID: id, Value: ci.Sealed{Key: string(tenant), Data: []byte(g.newID())}, Protected: new(false)})
}

func (g *logGenerator) registerHost(id ci.AgentID) {
	agent := agentOf(id, 100)
	agent.Capacity = ci.Resources{MilliCPU: 64000, Memory: 64 << 30}
	agent.Capabilities = []ci.Capability{"secrets", "service_data"}
	if id != "old" {
		agent.Capabilities = append(agent.Capabilities, ci.CapDataCare, ci.CapLivePassword)
	}
	if id == "west" {
		agent.Tags = map[string]string{ci.TagArch: "arm64"}
	}
	g.propose(&RegisterAgent{Agent: agent})
	g.report(id, service.Report{Host: &service.Host{Address: string(id)}})
}

func (g *logGenerator) report(id ci.AgentID, report service.Report) {
	a := g.store.View().Agent(id)
	if a != nil {
		report.Partial = true
		g.propose(&ReportHost{Agent: id, Incarnation: a.Incarnation, Report: report})
	}
}

func (g *logGenerator) changeHost(v *View) {
	id := oneOf(g, simulatedHosts...)
	switch {
	case g.oneIn(3):
		g.propose(&AgentSilent{ID: id})
	case g.oneIn(5):
		g.registerHost(id)
	default:
		for _, a := range v.Agents() {
			g.propose(&AgentHeard{ID: a.ID})
		}
	}
}

func (g *logGenerator) changeTenant(*View) {
	tenant := oneOf[ci.TenantID](g, "shop", "shop", "bank")
	rule := policy.Policy{Name: "p", Tenant: tenant, Applies: policy.Scope{Tiers: []string{"production"}}, Promote: &policy.Promote{Manual: true}}
	switch g.IntN(7) {
	case 0:
		g.propose(&ApplyPolicy{Text: "text", Policy: rule})
	case 1:
		g.propose(&RemovePolicy{Tenant: tenant, Policy: rule.Name})
	case 2:
		g.setSecret(tenant, oneOf(g, "beta", "prod"), "key")
		g.propose(&PruneSecrets{})
	case 3:
		g.propose(&RemoveCaches{Tenant: tenant, Key: oneOf(g, "tool:go", "npm"), Prefix: g.oneIn(2), Trust: oneOf(g, "", "protected")})
		g.propose(&RemoveCaches{Tenant: tenant, Key: "npm", Repo: "acme/shop", RepoIDs: oneOf(g, "api", "web")})
		g.propose(&SetBackupQuota{Tenant: tenant, Bytes: oneOf[int64](g, 0, 1<<20), Retained: true})
	case 4:
		g.propose(&SetLimits{Tenant: tenant, MaxStepTime: oneOf(g, 0, time.Hour)})
		for range 3 {
			g.propose(&ClaimKey{Tenant: tenant, Scope: "s", Key: oneOf(g, "k1", "k2"), Digest: g.commit(), Call: oneOf(g, "1", "2"), Release: g.oneIn(3)})
		}
	default:
		g.propose(&SetLimits{Tenant: tenant, Quota: ci.Quota{Memory: oneOf[int64](g, 0, 0, 0, 512<<20, 1<<30, 2<<30)}})
	}
}

// exceedQuota scales or rolls out a service under a quota that has just been lowered.
func (g *logGenerator) exceedQuota(v *View) {
	s := oneOf(g, v.Services()...)
	if s == nil {
		return
	}
	if g.oneIn(2) {
		g.deployConfig(s.Tenant, s.Key, service.Config{Replicas: 1, Resources: ci.Resources{Memory: 256 << 20}})
	}
	g.propose(&SetLimits{Tenant: s.Tenant, Quota: ci.Quota{Memory: oneOf[int64](g, 1<<20, 16<<30)}})
	g.propose(&ScaleService{Key: s.Key, Replicas: 2 + g.IntN(3)})
	g.reconcile(s.Key)
	g.propose(&SetLimits{Tenant: s.Tenant})
}

func (g *logGenerator) commit() string { return fmt.Sprint("commit", g.IntN(4)) }

func (g *logGenerator) serviceConfig() service.Config {
	c := service.Config{Replicas: 1, Port: 80}
	if g.oneIn(2) {
		c.Resources = ci.Resources{MilliCPU: 100, Memory: 128 << 20}
	}
	if g.oneIn(2) {
		c.Volumes = []service.Mount{{Name: "files", Path: "/files"}}
	}
	if len(c.Volumes) > 0 && g.oneIn(2) {
		c.Backups = []service.BackupPolicy{{Name: "files", Schedule: "daily", Keep: 1 + g.IntN(3)}}
	}
	if g.oneIn(2) {
		image := fmt.Sprintf("sha256:%064d", g.IntN(2))
		c.Databases = []service.Database{{Name: "db", Type: service.Postgres, Image: image, Resources: ci.Resources{MilliCPU: 100, Memory: 512 << 20}}}
		c.Backups = append(c.Backups, service.BackupPolicy{Name: "db", Database: true, Schedule: "daily", Keep: 1, Continuous: g.oneIn(3)})
	}
	if g.oneIn(2) {
		c.Public = true
		c.Hosts = []string{oneOf(g, "a.test", "b.test", "c.test")}
	}
	if g.oneIn(2) {
		c.Secrets = map[string]string{"KEY": "key"}
	}
	if g.oneIn(3) {
		c.Peers = []service.Peer{{Name: string(oneOf(g, simulatedLinks...))}}
	}
	if g.oneIn(4) {
		c.Notify = []ci.NotifyTarget{{Kind: ci.NotifySlack, Address: "#ops", Secret: "s", Events: []ci.NotifyEvent{ci.NotifyDeploymentFailed, ci.NotifyBackupFailed}}}
		c.Notify[0].ProductionEvents = []ci.NotifyEvent{ci.NotifyDeploymentSucceeded}
	}
	if g.oneIn(12) {
		c = service.Config{Workflow: "deploy"}
	}
	return c
}

func (g *logGenerator) release(v *View) {
	link := oneOf(g, simulatedLinks...)
	name := string(link)
	switch g.IntN(8) {
	case 0:
		name = "spare" // which both tenants use
	case 1, 2:
		name = string(oneOf(g, simulatedLinks...))
	}
	file := service.File{Service: name, Pipeline: []string{"beta", "prod"}, Default: service.Settings{Config: g.serviceConfig()}}
	if g.oneIn(4) {
		file.Default.Approvals = &service.Approvals{Count: 1}
	}
	id := g.newID()
	r := service.Release{ID: id, Tenant: tenantOfLink(link), Image: "image:" + id, File: file}
	if name != "spare" && !g.oneIn(4) {
		r.Repo = link
		r.Trust = ci.TrustProtected
		r.Source = ci.Source{Repo: v.Repo(link).URL, SHA: g.commit()}
	}
	r.Platforms = oneOf(g, nil, nil, []string{"linux/amd64"}, []string{"linux/amd64", "linux/arm64"})
	g.propose(&CreateRelease{Release: r, Claim: g.oneIn(2), Announce: true})
	if r.Repo != "" && g.oneIn(2) {
		rules := &promotion.Rules{File: file, Repo: oneOf(g, link, oneOf(g, simulatedLinks...)), Source: r.Source, Run: ci.RunID(id), DefaultBranch: true}
		g.propose(&RecordBuild{Tenant: r.Tenant, Rules: rules, Release: id})
	}
}

func (g *logGenerator) serviceKey() service.Key {
	return service.Key{Environment: oneOf(g, "beta", "prod"), Service: string(oneOf(g, simulatedLinks...))}
}

// recentRelease returns nil for a service without releases.
func (g *logGenerator) recentRelease(key service.Key) *service.Release {
	releases := g.store.View().Releases(key.Service)
	return oneOf(g, releases[:min(len(releases), 3)]...)
}

func (g *logGenerator) deploy(*View) {
	key := g.serviceKey()
	r := g.recentRelease(key)
	if r == nil {
		return
	}
	kind := oneOf(g, service.KindDeploy, service.KindDeploy, service.KindDeploy, service.KindRollback, service.KindRestart)
	g.propose(&StartDeployment{ID: g.newID(), Key: key, Kind: kind, Release: r.ID, Supersede: g.oneIn(2)})
	if !g.oneIn(3) {
		g.reconcile(key)
	}
}

// deployConfig starts to deploy a new release.
func (g *logGenerator) deployConfig(tenant ci.TenantID, key service.Key, c service.Config) {
	id := g.newID()
	g.propose(releaseOf(id, tenant, key.Service, c))
	g.propose(&StartDeployment{ID: id, Key: key, Kind: service.KindDeploy, Release: id, Supersede: true})
}

// contestHost deploys two services with one host name, which no other service uses.
func (g *logGenerator) contestHost(*View) {
	c := service.Config{Replicas: 1, Port: 80, Public: true, Hosts: []string{g.newID() + ".test"}}
	for range 2 {
		key := g.serviceKey()
		g.deployConfig(tenantOfLink(ci.RepoID(key.Service)), key, c)
		g.reconcile(key)
	}
}

// rollBack deploys two configurations of a volume's backups, and returns to the first.
func (g *logGenerator) rollBack(*View) {
	key := g.serviceKey()
	for keep := range 2 {
		c := service.Config{Replicas: 1, Volumes: []service.Mount{{Name: "files", Path: "/files"}}}
		c.Backups = []service.BackupPolicy{{Name: "files", Schedule: "daily", Keep: 1 + keep}}
		g.deployConfig(tenantOfLink(ci.RepoID(key.Service)), key, c)
		g.reconcile(key)
	}
	g.propose(&StartDeployment{ID: g.newID(), Key: key, Kind: service.KindRollback})
	g.reconcile(key)
}

func (g *logGenerator) rollOut(v *View) {
	s := oneOf(g, slices.DeleteFunc(v.Services(), func(s *service.Service) bool { return s.Target == 0 && !s.Removing })...)
	if s != nil {
		g.reconcile(s.Key)
	}
}

// reconcile advances the rollout or the removal of a service, if it has one.
func (g *logGenerator) reconcile(key service.Key) {
	v := g.store.View()
	s := v.Service(key)
	if s == nil || (s.Target == 0 && !s.Removing) {
		return
	}
	if s.Removing {
		g.propose(&ReconcileService{Key: s.Key, Version: s.Version, Delete: true})
		return
	}
	d := v.Deployment(s.Key, s.Target)
	if d.Config.Workflow != "" || g.oneIn(10) {
		g.propose(&EndDeployment{Key: s.Key, Number: d.Number, Phase: oneOf(g, service.PhaseSucceeded, service.PhaseFailed, service.PhaseCanceled)})
		return
	}
	if DataOf(v).AwaitsUpgrade(s.Key) && g.oneIn(2) {
		g.propose(&UpgradeDatabase{ID: g.newID(), Key: s.Key})
		return
	}
	for _, db := range d.Config.Databases {
		if DataOf(v).Outdated(d, &db) {
			g.propose(&DeployDatabase{ID: g.newID(), Owner: s.Key, Deployment: d.Number, Resource: db.Name, Password: simulatedKey})
		}
	}
	host := oneOf(g, simulatedHosts...)
	op := &ReconcileService{Key: s.Key, Version: s.Version, Phase: oneOf(g, service.PhaseSucceeded, service.PhaseSucceeded, service.PhaseSucceeded, service.PhaseRolling)}
	var report service.Report
	for _, mount := range d.Config.Volumes {
		volume := v.Volume(s.Key, mount.Name)
		if volume == nil {
			volume = &service.Volume{ID: g.newID(), Key: s.Key, Name: mount.Name, Tenant: s.Tenant, Agent: host, AgentName: string(host)}
			op.Volumes = append(op.Volumes, *volume)
		}
		host = volume.Agent
		report.Volumes = append(report.Volumes, service.VolumeReport{ID: volume.ID, Key: s.Key, Name: mount.Name, Tenant: s.Tenant})
	}
	id := service.InstanceID(g.newID())
	op.Instances = []service.Instance{{ID: id, Deployment: d.Number, Agent: host, Want: service.WantRun, Resources: d.Config.Resources}}
	if g.oneIn(3) { // the previous ones are still running
		op.Instances = append(op.Instances, s.Instances...)
	}
	g.propose(op)
	if !g.oneIn(3) {
		report.Instances = []service.InstanceReport{{ID: id, Key: s.Key, Status: service.Status{State: service.StateHealthy}}}
	}
	g.report(host, report)
}

func (g *logGenerator) reportInstances(v *View) {
	s := oneOf(g, v.Services()...)
	if s == nil {
		return
	}
	for _, in := range s.Instances {
		status := service.Status{
			State:     oneOf(g, service.StateHealthy, service.StateHealthy, service.StateUnhealthy, service.StateStopped),
			Restarts:  in.Status.Restarts + g.IntN(2),
			Digest:    oneOf(g, "", fmt.Sprintf("sha256:%064d", 7)),
			Platforms: oneOf(g, "", "linux/amd64", "linux/arm64,linux/amd64"),
		}
		g.report(in.Agent, service.Report{Instances: []service.InstanceReport{{ID: in.ID, Key: s.Key, Status: status}}})
	}
}

// reportVolumes reports a deletion, a known volume, or one that the host has found.
func (g *logGenerator) reportVolumes(v *View) {
	volume := oneOf(g, v.Volumes()...)
	if volume == nil {
		return
	}
	if volume.Deleting {
		g.report(volume.Agent, service.Report{DeletedVolumes: []string{volume.ID}})
		return
	}
	report := service.VolumeReport{ID: oneOf(g, volume.ID, g.newID()), Key: volume.Key, Name: volume.Mount(), Tenant: volume.Tenant}
	if g.oneIn(4) {
		report.Key.Environment = oneOf(g, "beta", "prod")
	}
	if g.oneIn(3) {
		report.Mark = service.VolumeMark{Generation: oneOf(g, 1, g.stamp().Wall.UnixNano()), Retired: g.oneIn(3)}
		report.Copied = g.oneIn(3)
		report.Bytes = oneOf[int64](g, 0, 1<<30)
	}
	g.report(oneOf(g, volume.Agent, oneOf(g, simulatedHosts...)), service.Report{Volumes: []service.VolumeReport{report}})
}

func (g *logGenerator) changeService(v *View) {
	s := oneOf(g, v.Services()...)
	if s == nil {
		return
	}
	release := cmp.Or(oneOf(g, v.Releases(s.Key.Service)...), &service.Release{})
	g.propose(oneOf[Op](g,
		&ScaleService{Key: s.Key, Replicas: g.IntN(4)},
		&ScaleService{Key: s.Key, Replicas: 2},
		&VerifyDeployment{Key: s.Key, Number: s.Current, Outcome: oneOf(g, service.VerificationPassed, service.VerificationFailed)},
		&RecordHealth{Key: s.Key, Outage: oneOf(g, service.OutageDown, "")},
		&ReleaseOwned{Key: s.Key, Owned: []Owned{oneOf(g, Owned{ownedSecret, "key"}, Owned{ownedHost, "a.test"})}},
		&RotateDatabasePassword{ID: g.newID(), Key: s.Key, Password: simulatedKey, Live: g.oneIn(2)},
		&StartJob{ID: g.newID(), Key: s.Key, Job: service.OneOff, Deployment: s.Current, Command: []string{"true"}},
		&RecordMissingDependencies{Key: s.Key, Missing: oneOf(g, nil, []service.MissingDependency{{ID: g.commit(), Of: "a#1", On: "b#2", Service: "web"}})},
		&DeleteReleases{Releases: []string{release.ID}},
		&BindService{Service: s.Key.Service, Repo: oneOf(g, simulatedLinks...)},
	))
}

// removeService starts a removal, which a new policy and a promotion may meet.
func (g *logGenerator) removeService(v *View) {
	s := oneOf(g, v.Services()...)
	if s == nil {
		return
	}
	if g.oneIn(2) { // a secret that only this deployment uses
		name := g.newID()
		g.setSecret(s.Tenant, s.Key.Environment, name)
		g.deployConfig(s.Tenant, s.Key, service.Config{Replicas: 1, Secrets: map[string]string{"KEY": name}})
		g.reconcile(s.Key)
	}
	g.propose(&RemoveService{Key: s.Key, KeepOwned: g.oneIn(2)})
	if !g.oneIn(3) {
		g.propose(&ApplyPolicy{Text: "text", Policy: policy.Policy{Name: "all", Tenant: s.Tenant, Promote: &policy.Promote{Manual: true}}})
		g.promote(s.Key)
		g.propose(&RemovePolicy{Tenant: s.Tenant, Policy: "all"})
	}
}
