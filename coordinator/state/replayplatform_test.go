package state

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/policy"
	"github.com/slipway-ci/slipway/shared/promotion"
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
	agent.Capabilities = []ci.Capability{ci.CapSecrets, ci.CapServiceData}
	if id != "old" {
		agent.Capabilities = append(agent.Capabilities, ci.CapDataCare)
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
	switch g.IntN(5) {
	case 0:
		g.propose(&ApplyPolicy{Text: "text", Policy: rule})
	case 1:
		g.propose(&RemovePolicy{Tenant: tenant, Policy: rule.Name})
	case 2:
		g.setSecret(tenant, oneOf(g, "beta", "prod"), "key")
		g.propose(&PruneSecrets{})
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
	hasData := g.level > hostingLevel
	if g.oneIn(2) {
		c.Resources = ci.Resources{MilliCPU: 100, Memory: 128 << 20}
	}
	if g.oneIn(2) {
		c.Volumes = []service.Mount{{Name: "files", Path: "/files"}}
	}
	if hasData && len(c.Volumes) > 0 && g.oneIn(2) {
		c.Backups = []service.BackupPolicy{{Name: "files", Schedule: "daily", Keep: 1 + g.IntN(3)}}
	}
	if hasData && g.oneIn(2) {
		image := fmt.Sprintf("sha256:%064d", g.IntN(2))
		c.Databases = []service.Database{{Name: "db", Type: service.Postgres, Image: image, Resources: ci.Resources{MilliCPU: 100, Memory: 512 << 20}}}
		c.Backups = append(c.Backups, service.BackupPolicy{Name: "db", Database: true, Schedule: "daily", Keep: 1, Continuous: g.level >= dataLevel && g.oneIn(3)})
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
	if hasData && g.oneIn(4) {
		c.Notify = []ci.NotifyTarget{{Kind: ci.NotifySlack, Address: "#ops", Secret: "s", Events: []ci.NotifyEvent{ci.NotifyDeploymentFailed, ci.NotifyBackupFailed}}}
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
		if g.level > hostingLevel {
			c.Backups = []service.BackupPolicy{{Name: "files", Schedule: "daily", Keep: 1 + keep}}
		}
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
			State:    oneOf(g, service.StateHealthy, service.StateHealthy, service.StateUnhealthy, service.StateStopped),
			Restarts: in.Status.Restarts + g.IntN(2),
			Digest:   oneOf(g, "", fmt.Sprintf("sha256:%064d", 7)),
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
		&RotateDatabasePassword{ID: g.newID(), Key: s.Key, Password: simulatedKey},
		&StartJob{ID: g.newID(), Key: s.Key, Job: service.OneOff, Deployment: s.Current, Command: []string{"true"}},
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

func (g *logGenerator) changeVolume(v *View) {
	volume := oneOf(g, v.Volumes()...)
	if volume == nil {
		return
	}
	if volume.Retained != nil {
		g.propose(oneOf[Op](g, &ExpireVolume{ID: volume.ID}, &UndoVolume{Copy: volume.ID, Failure: oneOf(g, "", "", "it crashed")}))
		return
	}
	if g.oneIn(3) {
		g.propose(&AgentSilent{ID: volume.Agent})
	}
	g.propose(&DeleteVolume{Key: volume.Key, Volume: volume.Name})
	g.propose(&AgentHeard{ID: volume.Agent})
}

func (g *logGenerator) startTransfer(v *View) {
	volume := oneOf(g, slices.DeleteFunc(v.Volumes(), func(volume *service.Volume) bool { return !volume.Current() })...)
	if volume == nil {
		return
	}
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Name}
	backup := oneOf(g, slices.DeleteFunc(DataOf(v).Transfers(ref), func(t *service.Transfer) bool { return !t.Good() })...)
	start := &StartBackup{ID: g.newID(), Volume: ref, Identity: simulatedKey, Scheduled: g.oneIn(2)}
	if backup == nil {
		g.propose(start)
		return
	}
	restore := &StartRestore{ID: start.ID, Volume: ref, Backup: backup.ID, Agent: oneOf(g, "", volume.Agent), Retain: true, Replay: backup.WAL != nil}
	g.propose(oneOf[Op](g, start, start, restore, restore,
		&StartTrial{ID: start.ID, Backup: backup.ID},
		&StartMove{ID: start.ID, Key: ref.Key, From: volume.Agent, Identity: simulatedKey},
		&DeleteTransfer{ID: backup.ID, Expired: !g.oneIn(4)},
	))
}

func (g *logGenerator) advanceTransfer(v *View) {
	all := DataOf(v).AllTransfers()
	t := oneOf(g, slices.DeleteFunc(slices.Clone(all), func(t *service.Transfer) bool { return !t.State.Active() })...)
	if t == nil || g.oneIn(6) {
		g.maintainTransfer(oneOf(g, all...))
		return
	}
	op := &UpdateTransfer{ID: t.ID, State: service.TransferSucceeded, Progress: service.TransferProgress{Bytes: oneOf[int64](g, 1<<10, 1<<30), Stored: 1}}
	switch {
	case g.oneIn(6):
		op.State = service.TransferFailed
		op.Error = "no space"
	case t.Source != "" && g.oneIn(6):
		g.propose(&AgentSilent{ID: t.Agent})
		g.propose(&RelocateRestore{ID: t.ID, VolumeID: g.newID()})
		g.propose(&AgentHeard{ID: t.Agent})
		return
	case t.Move != nil:
		g.propose(&UpdateTransfer{ID: t.ID, State: service.TransferRunning, Pass: 2, Final: true})
	case t.IsBackup() && t.Format == service.FormatPostgresBase:
		now := g.stamp().Wall
		op.WAL = &service.WALArchive{Timeline: 1, SegmentSize: 2, Start: 3, End: 4, From: now, Until: now, VolumeID: t.VolumeID}
	}
	g.propose(op)
}

// startRestore backs a volume up and starts to restore it. It returns the restore's ID.
func (g *logGenerator) startRestore(volume *service.Volume) string {
	ref := service.VolumeRef{Key: volume.Key, Name: volume.Name}
	backup := g.newID()
	g.propose(&StartBackup{ID: backup, Volume: ref, Identity: simulatedKey})
	g.propose(&UpdateTransfer{ID: backup, State: service.TransferSucceeded})
	restore := g.newID()
	g.propose(&StartRestore{ID: restore, Volume: ref, Backup: backup})
	return restore
}

// restoreDuringUpgrade completes the restore of a database after its service has been deployed again.
func (g *logGenerator) restoreDuringUpgrade(v *View) {
	for _, volume := range v.Volumes() {
		if volume.Key.Resource() == "" || !volume.Current() || g.oneIn(2) {
			continue
		}
		g.reconcile(volume.Key)
		restore := g.startRestore(volume)
		owner := volume.Key.Owner()
		db := service.Database{Name: volume.Key.Resource(), Type: service.Postgres, Image: fmt.Sprintf("sha256:%064d", g.ids)}
		g.deployConfig(volume.Tenant, owner, service.Config{Replicas: 1, Databases: []service.Database{db}})
		g.reconcile(owner)
		g.reconcile(volume.Key)
		g.propose(&UpdateTransfer{ID: restore, State: service.TransferSucceeded})
	}
}

// transferBeforeReports ends restores while the hosts of a restored snapshot have not reported yet.
func (g *logGenerator) transferBeforeReports() {
	for _, id := range simulatedHosts {
		g.propose(&AgentHeard{ID: id})
	}
	for _, volume := range g.store.View().Volumes() {
		g.propose(&UpdateTransfer{ID: g.startRestore(volume), State: oneOf(g, service.TransferFailed, service.TransferFailed, service.TransferSucceeded)})
	}
}

func (g *logGenerator) maintainTransfer(t *service.Transfer) {
	if t == nil {
		return
	}
	g.propose(oneOf[Op](g,
		&CleanTransfer{ID: t.ID},
		&DeleteTransfer{ID: t.ID, Cancel: t.State.Active(), Expired: !t.State.Active()},
		&CatalogBackup{ID: t.ID, WrappingKey: "wk"},
		&UpdateWAL{Backup: t.ID, VolumeID: t.VolumeID, End: uint64(g.ids), Until: g.stamp().Wall, Stored: 1, Close: g.oneIn(4)},
	))
}

func (g *logGenerator) decision() *promotion.Decision {
	d := &promotion.Decision{Revision: oneOf(g, "one", "one", "two"), Changes: promotion.Changes{Commits: []promotion.Commit{{SHA: g.commit()}}}}
	if g.oneIn(4) {
		d.Verdict.Conditions = []policy.Condition{{Gate: policy.GateApprovals, Why: "0 of 1 approvals", Source: policy.SourceServiceFile}}
	}
	return d
}

func (g *logGenerator) requestPromotion(*View) { g.promote(g.serviceKey()) }

func (g *logGenerator) promote(key service.Key) {
	r := g.recentRelease(key)
	if r == nil {
		return
	}
	request := promotion.Request{ID: g.newID(), Key: key, Release: r.ID, Via: oneOf(g, promotion.ViaPipeline, promotion.ViaPromote), Requester: "bo"}
	g.propose(&RequestPromotion{Request: request, Decision: *g.decision(), Own: true})
}

func (g *logGenerator) advancePromotion(v *View) {
	p := oneOf(g, v.OpenPromotions()...)
	if p == nil {
		return
	}
	op := &AdvancePromotion{ID: p.ID, From: p.State, Version: p.Version}
	d := v.Deployment(p.Key, p.Deployment)
	switch {
	case g.oneIn(8):
		g.propose(oneOf[Op](g, &CancelPromotion{ID: p.ID}, &DecidePromotion{ID: p.ID, User: "ada", Revision: p.Decision.Revision, Reject: g.oneIn(3)}))
		return
	case p.State.Pending():
		op.To = oneOf(g, promotion.Deploying, promotion.Deploying, promotion.Deploying, promotion.Waiting)
		op.Decision = g.decision()
		op.Inputs = v.GateInputs(p)
	case p.RunOf(p.State) != nil && p.RunOf(p.State).ID == "" && g.oneIn(3):
		g.startPromotionRun(p)
		return
	case p.State == promotion.Verifying && !p.VerifyRun.Done:
		op.To = p.State
		op.RunFailure = "it did not start"
	case p.State == promotion.Verifying:
		op.To = oneOf(g, promotion.Succeeded, promotion.Failed, promotion.RollingBack)
	case p.State == promotion.RollingBack:
		op.To = oneOf(g, promotion.RolledBack, promotion.RollbackFailed)
	case d != nil && d.Phase == service.PhaseSucceeded:
		op.To = oneOf(g, promotion.Succeeded, promotion.Succeeded, promotion.Verifying)
	default:
		op.To = promotion.Failed
	}
	g.propose(op)
	if op.To == promotion.Deploying {
		g.reconcile(p.Key)
	}
}

func (g *logGenerator) startPromotionRun(p *promotion.Promotion) {
	g.playRun(ci.Run{
		Tenant: p.Tenant, Trust: ci.TrustProtected, Environment: p.Key.Environment,
		Target:  &ci.Target{Tenant: p.Tenant, Environment: p.Key.Environment, Service: p.Key.Service, Deployment: p.Deployment, Granted: true},
		Trigger: &ci.Trigger{Repo: ci.RepoID(p.Key.Service), Promotion: &ci.PromotionRun{ID: p.ID, Phase: string(p.State), Service: p.Key.Service}},
	})
}

func (g *logGenerator) changeRepo(v *View) {
	link := v.Repo(oneOf(g, simulatedLinks...))
	delivery := ci.Delivery{
		Repo: link.ID, ID: g.newID(), Kind: ci.DeliveryRef, Sender: oneOf(g, "ann", "bo"), Ref: branchPrefix + oneOf(g, "main", "topic"), Commit: g.commit(),
	}
	other := Dependency{Pull: PullOf(v.Repo(oneOf(g, simulatedLinks...)), 1+g.IntN(2))}
	g.propose(oneOf[Op](g,
		&AddDelivery{Delivery: delivery},
		&RefreshRepo{ID: link.ID, RepoName: oneOf(g, "acme/", "other/") + string(link.Tenant), URL: link.URL, DefaultBranch: "main"},
		&SetBadge{Repo: link.ID, File: "ci.yaml", ID: g.newID()},
		&SetDependencies{Link: link.ID, Number: 1 + g.IntN(2), On: oneOf(g, nil, []Dependency{other})},
	))
}

func (g *logGenerator) movePull(v *View) {
	link := oneOf(g, simulatedLinks...)
	pull := &ci.PullHead{Number: 1 + g.IntN(2), HeadBranch: "topic", BaseBranch: "main", Author: "ann", Commented: !g.oneIn(4), Closed: g.oneIn(3)}
	if pull.Closed {
		pull.MergeCommit = g.commit()
	}
	old := cmp.Or(v.Head(link, ci.PullRef(pull.Number)), &ci.Head{})
	g.propose(&AdvanceRepo{ID: link, Heads: []ci.Head{{Ref: ci.PullRef(pull.Number), Commit: g.commit(), Version: old.Version, Pull: pull}}})
}

// build plays a run of a push or a pull request.
func (g *logGenerator) build(v *View) {
	link := oneOf(g, simulatedLinks...)
	run := ci.Run{
		Tenant: tenantOfLink(link), Trust: ci.TrustProtected,
		Source:  ci.Source{Repo: v.Repo(link).URL, SHA: g.commit(), Ref: branchPrefix + "main", Branch: "main"},
		Trigger: &ci.Trigger{Repo: link, Event: ci.OnPush, File: "ci.yaml", Check: "ci"},
	}
	head := oneOf(g, v.Heads(link)...)
	if head.Open() && g.oneIn(2) {
		run.Trust = ci.TrustMember
		run.Source = ci.Source{Repo: run.Source.Repo, SHA: head.Commit, Ref: head.Ref}
		run.Trigger.Event = ci.OnPullRequest
		run.Trigger.PullRequest = head.Pull.Number
	}
	if g.oneIn(8) {
		run.Manual = slices.Repeat([]ci.ManualInput{{Kind: ci.InputParams, By: user, What: "set p"}}, oneOf(g, 1, maxManualInputs))
	}
	g.playRun(run)
}

// playRun creates a run with one step, ends it, and sometimes retries it.
func (g *logGenerator) playRun(run ci.Run) {
	step := def("s")
	step.Secrets = []ci.SecretRef{{Name: "key", Env: "KEY"}}
	notify := ci.NotifyTarget{Kind: ci.NotifySlack, Address: "#ci", Secret: "s", Events: []ci.NotifyEvent{ci.NotifyRunFinished}}
	run.ID = ci.RunID(g.newID())
	run.WorkflowHash = g.putWorkflow(&ci.Workflow{Name: "ci", Steps: []ci.Step{step}, Notify: []ci.NotifyTarget{notify}})
	g.propose(&CreateRun{Run: run, Numbered: g.level > hostingLevel})
	end := &EndStep{Run: run.ID, Step: step.ID, Generation: 1, State: oneOf(g, ci.StepPassed, ci.StepSkipped, ci.StepFailed)}
	if end.State == ci.StepPassed {
		end.Result = g.passAttempt(run.ID, step.ID)
	}
	g.propose(end)
	result := ci.RunPassed
	if end.State == ci.StepFailed {
		result = ci.RunFailed
	}
	g.propose(&SetRun{Run: run.ID, State: result})
	if len(run.Manual) > 0 || g.oneIn(4) {
		g.propose(&RetryRun{Run: run.ID, Mode: RetryFrom, From: step.ID, Env: map[string]string{"E": "1"}})
		g.propose(&CancelRun{Run: run.ID})
	}
	stored := g.store.View().Run(run.ID)
	if stored != nil && g.oneIn(4) {
		g.propose(&ArchiveRuns{Runs: []ArchivedRun{{ID: run.ID, Index: stored.Index}}})
	}
}

func (g *logGenerator) passAttempt(run ci.RunID, step string) ci.AttemptID {
	id := ci.AttemptID(g.newID())
	agent := oneOf(g, g.store.View().Agents()...)
	g.propose(&QueueAttempt{Run: run, Step: step, Attempt: id})
	g.propose(&AssignAttempt{Run: run, Step: step, Attempt: id, Agent: agent.ID})
	fence := g.store.View().Fence()
	g.propose(&AcceptAttempt{Run: run, Step: step, Attempt: id, Fence: fence, Agent: agent.ID, Incarnation: agent.Incarnation})
	g.propose(&ReportAttempt{
		Run: run, Step: step, Attempt: id, Fence: fence, Agent: agent.ID, Incarnation: agent.Incarnation,
		Phase: PhaseFinal, Outcome: ci.AttemptSucceeded, Exited: true,
	})
	return id
}

// previewPull builds a pull request of both links of one repository, and starts their sandboxes.
func (g *logGenerator) previewPull(v *View) {
	pull := &ci.PullHead{Number: 1 + g.IntN(2), Commented: true}
	head := ci.Head{Ref: ci.PullRef(pull.Number), Commit: g.commit(), Pull: pull}
	for _, link := range simulatedLinks[:2] {
		head.Version = cmp.Or(v.Head(link, head.Ref), &ci.Head{}).Version
		g.propose(&AdvanceRepo{ID: link, Heads: []ci.Head{head}})
		g.playRun(ci.Run{
			Tenant: tenantOfLink(link), Source: ci.Source{SHA: head.Commit},
			Trigger: &ci.Trigger{Repo: link, Event: ci.OnPullRequest, Check: "ci", PullRequest: pull.Number},
		})
		build := cmp.Or(g.store.View().Sandbox(link, pull.Number), &Sandbox{}).Queued
		key := service.Key{Environment: "beta", Service: string(link), Sandbox: SandboxName(pull.Number)}
		g.propose(&StartSandbox{Repo: link, PullRequest: pull.Number, Build: build, Key: key, TTL: time.Hour})
	}
}

func (g *logGenerator) changeSandbox(v *View) {
	s := oneOf(g, v.Sandboxes()...)
	if s == nil {
		return
	}
	build := oneOf(g, s.Builds...).Number
	key := service.Key{Environment: "beta", Service: oneOf(g, string(s.Repo), "spare"), Sandbox: SandboxName(s.PullRequest)}
	start := &StartSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Build: build, Key: key, TTL: time.Hour}
	g.propose(oneOf[Op](g, start, start, start,
		&FinishSandboxBuild{Repo: s.Repo, PullRequest: s.PullRequest, Build: build, Error: oneOf(g, "", "it failed")},
		&RemoveSandbox{Repo: s.Repo, PullRequest: s.PullRequest, Reason: "expired"},
	))
}
