package state

import (
	"cmp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func init() {
	addOp[UpgradeDatabase](dataLevel)
	addOp[RotateDatabasePassword](dataLevel)
}

// Image returns the digest of a deployment's image, or "" if either is unknown.
func (d Data) Image(k service.Key, deployment int) string {
	dep := d.v.Deployment(k, deployment)
	if dep == nil {
		return ""
	}
	return d.v.Release(dep.Release).Digest
}

// useImageOf returns a database to an earlier deployment, if that has another image. It reports whether it has.
func (x *tx) useImageOf(k service.Key, deployment int) bool {
	v := x.view()
	image := DataOf(v).Image(k, deployment)
	if image == "" || v.Level() < dataLevel || v.Deployment(k, deployment).Config.Runs == "" {
		return false
	}
	s := editService(v.Service(k))
	if deployment == s.Target || image == DataOf(v).Image(k, s.Current) {
		return false
	}
	if s.Target != 0 {
		x.endDeployment(s, service.PhaseCanceled, "the database's volume was replaced")
	}
	s.Current = deployment
	s.Verified = deployment
	x.putService(s)
	return true
}

// AwaitsUpgrade reports whether a rollout gives PostgreSQL an image that is not yet known to fit its data.
func (d Data) AwaitsUpgrade(k service.Key) bool {
	s := d.v.Service(k)
	volume := d.v.Volume(k, service.DatabaseVolume)
	if s == nil || s.Target == 0 || s.Current == 0 || volume == nil || !volume.Created || d.revision(volume.Agent) == 0 {
		return false
	}
	target := d.v.Deployment(k, s.Target)
	image := d.Image(k, s.Target)
	if target.Config.Runs != service.Postgres || target.Phase != service.PhasePulling || image == "" || image == d.Image(k, s.Current) {
		return false
	}
	return !slices.ContainsFunc(d.TransfersOf(k), func(t *service.Transfer) bool {
		ofTarget := t.Deployment == target.Number && !t.StartedAt.Before(target.StartedAt)
		return t.Kind == service.TransferUpgrade && ofTarget && t.State == service.TransferSucceeded
	})
}

// UpgradeDatabase starts the transfer that Data.AwaitsUpgrade waits for.
type UpgradeDatabase struct {
	ID  string
	Key service.Key
}

// Name returns "database.upgrade".
func (*UpgradeDatabase) Name() string { return "database.upgrade" }

func (o *UpgradeDatabase) apply(x *tx) error {
	v := x.view()
	data := DataOf(v)
	if err := checkID("upgrade", o.ID); err != nil || data.Transfer(o.ID) != nil {
		return err
	}
	if !data.AwaitsUpgrade(o.Key) {
		return ci.Errorf(ci.Conflict, "service %s has changed", o.Key)
	}
	if err := data.checkIdle(o.Key); err != nil {
		return err
	}
	old := v.Volume(o.Key, service.DatabaseVolume)
	t := &service.Transfer{
		ID: o.ID, Kind: service.TransferUpgrade, Revision: 1, Volume: service.VolumeRef{Key: o.Key, Name: old.Name}, Tenant: old.Tenant,
		Deployment: v.Service(o.Key).Target, VolumeID: o.ID, Agent: old.Agent, AgentName: old.AgentName,
		Pass: service.TransferPass{Number: 1, Since: x.stamp.Wall},
	}
	x.stageVolume(t, t.VolumeID, old.Name, cmp.Or(old.Origin, old.ID))
	x.startTransfer(t)
	x.record(ci.AuditEntry{Tenant: t.Tenant, After: describeTransfer(t)}, true)
	return nil
}

// completeUpgrade changes the volume and the deployment together, so that neither image ever gets the other's data.
func (x *tx) completeUpgrade(t *service.Transfer) (problem string) {
	s := x.view().Service(t.Volume.Key)
	filled := x.stagedVolume(t.VolumeID)
	if s == nil || s.Target != t.Deployment || filled == nil {
		return "its deployment was canceled"
	}
	if !t.Pass.Final { // the images are compatible, and the agent has created no volume
		x.t.volumes.delete(filled.ID)
		return ""
	}
	converted := *filled
	old := x.view().Volume(t.Volume.Key, t.Volume.Name)
	if old != nil {
		converted.History = old.History
	}
	x.swapIn(converted, "replaced by an upgrade", t.ID)
	x.endUpgradeDeployment(t, service.PhaseSucceeded)
	return ""
}

func (x *tx) endUpgradeDeployment(t *service.Transfer, phase service.Phase) {
	old := x.view().Service(t.Volume.Key)
	if old == nil || old.Target != t.Deployment {
		return
	}
	s := editService(old)
	cause := "cannot convert the data for the new image, so the previous one starts again: "
	if x.view().Level() >= setupLevel && !t.Pass.Final {
		cause = "cannot convert the data for the new image, and nothing has changed: "
	}
	x.endDeployment(s, phase, prefixed(cause, t.Error))
	x.putService(s)
}

// RotateDatabasePassword replaces a database's password, and restarts the database and then its owner.
// The agent gives the server its password at each start; see settleRotation. It is idempotent by ID, which both restarts get.
type RotateDatabasePassword struct {
	ID       string
	Key      service.Key // of the companion
	Password ci.Sealed
	// Live changes the password of the running server instead of restarting it, if its agent can; see startLiveRotation.
	Live bool `json:",omitempty"`
}

// Name returns "database.rotate_password".
func (*RotateDatabasePassword) Name() string { return "database.rotate_password" }

func (o *RotateDatabasePassword) apply(x *tx) error {
	v := x.view()
	data := DataOf(v)
	if err := checkID("deployment", o.ID); err != nil || v.DeploymentByID(o.Key, o.ID) != nil {
		return err
	}
	if o.Live && v.DeploymentByID(o.Key.Owner(), o.ID) != nil {
		return nil
	}
	old := data.Database(o.Key)
	volume := v.Volume(o.Key, service.DatabaseVolume)
	if old == nil || volume == nil || v.Service(o.Key) == nil {
		return ci.FieldErrorf(ci.NotFound, "resource", "%s has no database %q", o.Key.Owner(), ci.Cut(o.Key.Resource(), maxName))
	}
	if !data.Reachable(volume.Agent) || data.revision(volume.Agent) == 0 {
		return ci.Errorf(ci.Conflict, "the database is on agent %s, which is unreachable or must be upgraded", volume.AgentName)
	}
	if err := data.checkIdle(o.Key); err != nil {
		return err
	}
	var restarts []*StartDeployment
	for _, key := range []service.Key{o.Key, o.Key.Owner()} {
		restart := &StartDeployment{ID: o.ID, Key: key, Kind: service.KindRestart, Note: "new password of resource " + o.Key.Resource()}
		if _, err := v.PlanDeployment(restart); err != nil {
			return err
		}
		restarts = append(restarts, restart)
	}
	if o.Live && data.rotatesLive(o.Key, volume.Agent) {
		return x.startLiveRotation(*old, o.Password, restarts[1])
	}
	row := *old
	if v.Level() < setupLevel {
		row.Password = o.Password
	} else {
		row.Rotation = o.ID
		row.NextPassword = o.Password
	}
	x.t.databases.put(o.Key.String(), &row)
	x.record(ci.AuditEntry{Tenant: row.Tenant, After: o.Key.String()}, true)
	return cmp.Or(restarts[0].apply(x), restarts[1].apply(x))
}

// loginWarning starts the warning of an agent that has tried the password, and was refused.
const loginWarning = service.DatabaseWarning + "the service cannot log in"

// settleRotation returns how a deployment ends. If that restarts a database with a new password, it keeps the password only
// after a login has worked. Otherwise both restarts fail, and the previous deployment sets the previous password again.
func (x *tx) settleRotation(s *service.Service, d *service.Deployment, phase service.Phase, reason string) (service.Phase, string) {
	v := x.view()
	old := DataOf(v).Database(s.Key)
	if old == nil || old.Rotation == "" || old.Rotation != d.ID {
		return phase, reason
	}
	for _, in := range s.Instances {
		_, refusal, refused := strings.Cut(in.Status.Warnings, loginWarning)
		if refused && in.Deployment == d.Number && phase == service.PhaseSucceeded {
			refusal, _, _ = strings.Cut(refusal, "\n")
			phase = service.PhaseFailed
			reason = "the new password does not work" + refusal
		}
	}
	row := *old
	row.Rotation = ""
	row.NextPassword = ci.Sealed{}
	if phase == service.PhaseSucceeded {
		row.Password = old.NextPassword
	}
	x.t.databases.put(row.Key.String(), &row)
	return phase, reason
}

// keptBackups returns the backup policies of a rollback: those that apply now, and the earlier
// ones for the volumes and databases that have none. Dump commands stay with their image.
func keptBackups(earlier, current *service.Config) []service.BackupPolicy {
	has := func(c *service.Config, p service.BackupPolicy) bool {
		if p.Database {
			return c.Database(p.Name) != nil
		}
		return slices.ContainsFunc(c.Volumes, func(m service.Mount) bool { return m.Name == p.Name })
	}
	var policies []service.BackupPolicy
	for _, p := range current.Backups {
		if own := earlier.Backup(p.Name, p.Database); own != nil && len(own.Dump) > 0 && len(p.Dump) > 0 {
			p.Dump = own.Dump
			p.Restore = own.Restore
		}
		if has(earlier, p) {
			policies = append(policies, p)
		}
	}
	for _, p := range earlier.Backups {
		turnsOff := p.Off && has(current, p) // which has the default
		if current.Backup(p.Name, p.Database) == nil && !turnsOff {
			policies = append(policies, p)
		}
	}
	return policies
}
