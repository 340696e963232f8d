package api

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/data/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/hosting/servicehealth"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// checkCompanionCall refuses the calls that would change a database apart from its owner. The state refuses deployments.
func checkCompanionCall(req serviceRequest) error {
	switch req.(type) {
	case *pb.ScaleServiceRequest, *pb.CancelDeploymentRequest, *pb.RemoveServiceRequest, *pb.RollbackRequest,
		*pb.RotateDatabasePasswordRequest:
		return state.CheckNotCompanion(service.Key{Service: req.GetService()})
	}
	return nil
}

func renderTransfer(v *state.View, t *service.Transfer) *pb.Backup {
	if t == nil {
		return nil
	}
	out := &pb.Backup{
		Id: t.ID, Kind: "manual", Volume: t.Volume.String(), Tenant: string(t.Tenant), State: string(t.State), Done: !t.State.Active(),
		Error: valid(t.Error), Format: t.Format, Release: t.Release, Agent: t.AgentName, DataBytes: t.Progress.Bytes,
		StoredBytes: t.Progress.Stored, Source: t.Source, By: t.By.String(), StartedAt: timestamppb.New(t.StartedAt),
	}
	out.VolumeId = t.VolumeID
	out.Starting = awaitsInstance(v, t)
	out.Warning = valid(t.Warning)
	out.Stage = stageOf(t)
	if lost := lostVolume(v, t.Volume.Key); out.Starting && lost != nil && lost.Agent != t.Agent {
		out.Starting = false
		out.Warning = fmt.Sprintf("the service also needs volume %s/%s, whose agent %s is unreachable; restore that next",
			lost.Key, lost.Name, lost.AgentName)
	}
	if t.Good() {
		renderCoverage(t, out)
		discarded := state.DataOf(v).DiscardedAfter(t)
		if !discarded.IsZero() {
			out.DiscardedAfter = timestamppb.New(discarded)
		}
	}
	if !t.At.IsZero() {
		out.At = timestamppb.New(t.At)
	}
	interrupted := t.IsBackup() && t.State == service.TransferFailed && t.By == ci.System // it no longer counts for its schedule
	if t.Scheduled || interrupted {
		out.Kind = "scheduled"
	} else if !t.IsBackup() {
		out.Kind = cmp.Or(string(t.Kind), "restore")
	}
	if source := state.DataOf(v).Transfer(t.Source); source != nil {
		out.TotalBytes = source.Progress.Bytes
	}
	if !t.State.Active() {
		out.FinishedAt = timestamppb.New(t.FinishedAt)
	}
	return out
}

func renderCoverage(backup *service.Transfer, out *pb.Backup) {
	out.Origin = cmp.Or(backup.Origin, backup.VolumeID)
	out.CoversFrom = timestamppb.New(backup.StartedAt)
	out.CoversUntil = timestamppb.New(backup.RecoveryPoint())
	if backup.WAL != nil {
		out.CoversFrom = timestamppb.New(backup.WAL.From)
		out.WalBytes = backup.WAL.Stored
	}
	if backup.Verified() {
		out.VerifiedAt = timestamppb.New(backup.Trial.At)
	} else if backup.Trial != nil {
		out.VerifyError = valid(backup.Trial.Error)
	}
}

func stageOf(t *service.Transfer) string {
	switch {
	case t.Pass.Number == 0 || !t.State.Active():
		return ""
	case t.Move != nil && t.Pass.Final:
		return "copying the last changes while the instance is stopped"
	case t.Move != nil:
		return fmt.Sprintf("copying while the instance runs, pass %d", t.Pass.Number)
	case t.Pass.Final:
		return "converting the data while the database is stopped"
	}
	return "comparing the images and checking the schema"
}

// lostVolume returns a mounted volume of a service whose host is unreachable, or nil.
func lostVolume(v *state.View, key service.Key) *service.Volume {
	s := v.Service(key)
	if s == nil || s.Current == 0 {
		return nil
	}
	for _, m := range v.Deployment(key, s.Current).Config.Volumes {
		volume := v.Volume(key, m.Name)
		if volume != nil && !state.DataOf(v).Reachable(volume.Agent) {
			return volume
		}
	}
	return nil
}

// addVolumeCare adds a volume's retention, move and recovery point.
func addVolumeCare(v *state.View, volume *service.Volume, out *pb.Volume) {
	data := state.DataOf(v)
	out.AgentId = string(volume.Agent)
	backup, point := data.Latest(volume.Tenant, service.VolumeRef{Key: volume.Key, Name: volume.Name})
	if backup != nil {
		out.RecoveryPoint = timestamppb.New(point)
	}
	transfer := data.Replacing(volume.Key)
	obstacle := backups.MoveObstacle(v, volume, time.Now())
	switch {
	case volume.Deleting:
	case volume.Retained != nil:
		out.State = "retained"
		out.Message = volume.Retained.Reason
		out.RetainedBytes = volume.Retained.Bytes
		present := v.Volume(volume.Key, volume.Mount())
		if present != nil && present.Probation != nil && present.Probation.Previous == volume.ID {
			out.State = "fallback"
			out.Message += "; it returns unless the service starts"
		}
		if at, expires := data.Expiry(volume); expires && !at.IsZero() {
			out.ExpiresAt = timestamppb.New(at)
		}
	case !volume.Current():
		out.State = "pending"
	case volume.Superseded:
		out.Message = "outdated: it was replaced after the restored snapshot"
	case obstacle != "":
		out.MoveBlocked = true
		out.Message = "cannot move: " + valid(obstacle)
	case transfer != nil && transfer.Move != nil:
		out.Message = fmt.Sprintf("moving to agent %s: %s, %d MiB read", transfer.AgentName, stageOf(transfer), transfer.Progress.Bytes>>20)
	case !data.Reachable(volume.Agent):
		out.Message = "its agent is unreachable"
	}
}

// awaitsInstance reports whether a transfer has replaced a volume, and the instance for the new one does not serve yet.
func awaitsInstance(v *state.View, t *service.Transfer) bool {
	s, volume := v.Service(t.Volume.Key), v.Volume(t.Volume.Key, t.Volume.Name)
	if t.IsBackup() || s == nil || s.Current == 0 || s.Removing || volume == nil || volume.ID != t.VolumeID {
		return false
	}
	return s.Replicas(v.Deployment(s.Key, s.Current)) > 0 &&
		!slices.ContainsFunc(s.Instances, func(in service.Instance) bool { return in.Serves() && in.Status.Routed })
}

// renderServiceData returns the databases and backup schedules of a service, or nil if it has none.
func renderServiceData(v *state.View, s *service.Service) *pb.ServiceData {
	out, now := &pb.ServiceData{}, time.Now()
	for _, row := range state.DataOf(v).DatabasesOf(s.Key) {
		db := &service.Database{Name: row.Key.Resource()}
		rendered := &pb.ServiceDatabase{Name: db.Name, Type: string(row.Type), Service: row.Key.Service, State: "removed"}
		if companion := v.Service(row.Key); companion != nil {
			summary := renderService(v, companion)
			rendered.State, rendered.Message, rendered.Variable = summary.GetState(), summary.GetMessage(), db.Variable("URL")
			rendered.Image = v.Release(v.Deployment(row.Key, cmp.Or(companion.Current, companion.Last)).Release).Image
		}
		if volume := v.Volume(row.Key, service.DatabaseVolume); volume != nil {
			rendered.Volume, rendered.Agent = service.VolumeRef{Key: row.Key, Name: volume.Name}.String(), volume.AgentName
		}
		out.Databases = append(out.Databases, rendered)
	}
	for _, status := range backupstatus.Of(v, s.Key) {
		schedule := &pb.BackupSchedule{
			Volume: status.Volume.String(), Schedule: status.Policy.Frequency(), Keep: int32(status.Policy.Keep), State: "ok",
			LastGood: renderTransfer(v, status.Good), DueAt: timestamppb.New(status.Due),
		}
		schedule.LastVerified = renderTransfer(v, status.Verified)
		backup, point := state.DataOf(v).Latest(s.Tenant, status.Volume)
		if backup != nil {
			schedule.RecoveryPoint = timestamppb.New(point)
		}
		switch {
		case status.Failure(now) != "":
			schedule.State, schedule.Error = "failed", valid(status.Failure(now))
		case status.Refuted != nil:
			schedule.State = "failed"
			schedule.Error = "the trial restore failed: " + valid(status.Refuted.Trial.Error)
		case status.Overdue(now):
			schedule.State = "overdue"
		case status.Due.IsZero():
			schedule.State = "paused"
		case status.Good == nil, status.Policy.Continuous && !status.Good.Archiving():
			schedule.State = "pending"
		}
		if status.Due.IsZero() {
			schedule.DueAt = nil
		}
		out.Backups = append(out.Backups, schedule)
	}
	if len(out.GetDatabases())+len(out.GetBackups()) == 0 {
		return nil
	}
	return out
}

// data names the problems of a deployment's databases and backups.
func (w *serviceWarnings) data(v *state.View, d *service.Deployment) {
	data := state.DataOf(v)
	for _, status := range backupstatus.Of(v, d.Key) {
		if problem := status.Problem(time.Now()); problem != "" {
			w.add("backup", "%s", valid(problem))
		}
	}
	for _, row := range data.DatabasesOf(d.Key) {
		volume := service.VolumeRef{Key: row.Key, Name: service.DatabaseVolume}
		switch s := v.Service(row.Key); {
		case d.Config.Database(row.Key.Resource()) == nil && d.Key.Sandbox == "" && v.Volume(row.Key, volume.Name) != nil:
			w.add("database_removed", "resource %s is not in the service file, and keeps its data; add it again, "+
				"or delete its data with `slipway volume rm %s`", row.Key.Resource(), volume)
		case s != nil && s.Target == 0 && servicehealth.DatabaseProblem(v, row.Key) != "":
			w.add("database_down", "%s", servicehealth.DatabaseProblem(v, row.Key))
		}
		w.backups(v, d.Tenant, volume)
	}
	for _, m := range d.Config.Volumes {
		w.backups(v, d.Tenant, service.VolumeRef{Key: d.Key, Name: m.Name})
	}
	for _, db := range d.Config.Databases {
		if from := (service.Deployment{Key: d.Key.Companion(db.Name), Tenant: d.Tenant, Config: d.Config}); d.Config.DataFrom != "" &&
			data.Seed(&from, service.DatabaseVolume) == nil {
			w.add("seed_missing", "resource %s has no backup in %s, so it starts empty", db.Name, d.Config.DataFrom)
		}
	}
	for _, m := range d.Config.Volumes {
		if d.Config.DataFrom != "" && data.Seed(d, m.Name) == nil {
			w.add("seed_missing", "volume %s has no backup in %s, so it starts empty", m.Name, d.Config.DataFrom)
		}
	}
}

// backups names the doubts about a volume's backups, and the data that a new volume lacks.
func (w *serviceWarnings) backups(v *state.View, tenant ci.TenantID, ref service.VolumeRef) {
	data := state.DataOf(v)
	if last := data.LastGood(tenant, ref); last != nil && last.Warning != "" {
		w.add("backup_doubtful", "backup %s of volume %s: %s", last.ID, ref, valid(last.Warning))
	}
	if _, refuted := backupstatus.Trials(v, tenant, ref); refuted != nil {
		w.add("backup_unverified", "the trial restore of backup %s failed; repeat it with `slipway volume verify %s`: %s",
			refuted.ID, ref, valid(refuted.Trial.Error))
	}
	volume := v.Volume(ref.Key, ref.Name)
	if volume == nil || volume.Generation != 0 || time.Since(volume.CreatedAt) > 7*24*time.Hour {
		return
	}
	if copies := data.Retained(ref); len(copies) > 0 {
		w.add("volume_empty", "volume %s started empty, and agent %s has earlier data; see `slipway volume undo`", ref, copies[0].AgentName)
	}
	for _, t := range data.Transfers(ref) {
		if t.Replaces() && t.VolumeID == volume.ID {
			return
		}
		if t.Good() && t.Tenant == tenant && t.VolumeID != volume.ID {
			w.add("volume_empty", "volume %s started empty; restore its earlier data with `slipway volume restore %[1]s --backup %s --latest`", ref, t.ID)
			return
		}
	}
}
