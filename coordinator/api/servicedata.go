package api

import (
	"cmp"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/internal/backupstatus"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// checkCompanionCall refuses the calls that would change a database apart from its owner. The state refuses deployments.
func checkCompanionCall(req serviceRequest) error {
	switch req.(type) {
	case *pb.ScaleServiceRequest, *pb.CancelDeploymentRequest, *pb.RemoveServiceRequest, *pb.RollbackRequest:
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
	out.VolumeId, out.Starting = t.VolumeID, awaitsInstance(v, t)
	if t.Scheduled {
		out.Kind = "scheduled"
	} else if !t.IsBackup() {
		out.Kind = "restore"
	}
	if source := state.DataOf(v).Transfer(t.Source); source != nil {
		out.TotalBytes = source.Progress.Bytes
	}
	if !t.State.Active() {
		out.FinishedAt = timestamppb.New(t.FinishedAt)
	}
	return out
}

// awaitsInstance reports whether a restore has replaced a volume, and the instance for the new one does not serve yet.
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
			Volume: status.Volume.String(), Schedule: status.Policy.Schedule, Keep: int32(status.Policy.Keep), State: "ok",
			LastGood: renderTransfer(v, status.Good), DueAt: timestamppb.New(status.Due),
		}
		switch {
		case status.Failed != nil:
			schedule.State, schedule.Error = "failed", valid(status.Failed.Error)
		case status.Overdue(now):
			schedule.State = "overdue"
		case status.Due.IsZero():
			schedule.State = "paused"
		case status.Good == nil:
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
			w.add("database_removed", "resource %s is no longer in the service file, and a renamed one starts empty; add it again, "+
				"or delete its data with `slipway volume rm %s`", row.Key.Resource(), volume)
		case s != nil && s.Current != 0 && s.Target == 0 && !s.Removing && v.HealthyInstances(s) == 0:
			w.add("database_down", "resource %s is down%s", row.Key.Resource(), afterColon(obstacle(v, s, s.Current)))
		}
	}
	env := v.Environment(d.Key.Environment)
	for _, db := range d.Config.Databases {
		if env != nil && env.Tier == service.TierProduction && db.Type == service.Postgres && d.Config.Backup(db.Name, true) == nil {
			w.add("backup_missing", "resource %s has no backups, and its data is on one host; add `backup: daily`", db.Name)
		}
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

func afterColon(text string) string {
	if text == "" {
		return ""
	}
	return ": " + text
}
