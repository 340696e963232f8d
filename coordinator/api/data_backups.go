package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/data/backups"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/paging"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// maxListedBackups bounds one response of ListBackups.
const maxListedBackups = 1000

// backupService serves BackupService and VolumeService.
type backupService struct{ a *API }

// ListBackups lists backups and restores, including those of removed services.
func (b backupService) ListBackups(ctx context.Context, req *pb.ListBackupsRequest) (*pb.ListBackupsResponse, error) {
	v := b.a.cfg.Store.View()
	listed, err := b.a.listFilter(ctx, v, req)
	if err != nil {
		return nil, err
	}
	data := state.DataOf(v)
	found := slices.DeleteFunc(data.AllTransfers(), func(t *service.Transfer) bool {
		hidden := t.State == service.TransferDeleting || (t.Kind != "" && !req.GetAllKinds())
		return hidden || cmp.Or(req.GetName(), t.Volume.Name) != t.Volume.Name ||
			!listed(t.Volume.Key, t.Tenant) && (req.GetName() != "" || !listed(t.Volume.Key.Owner(), t.Tenant))
	})
	slices.SortStableFunc(found, func(a, b *service.Transfer) int { return b.StartedAt.Compare(a.StartedAt) })
	res, tenant := &pb.ListBackupsResponse{}, ci.TenantID(req.GetTenant())
	latest := map[service.VolumeRef]*service.Transfer{}
	for _, t := range firstN(firstN(found, req.GetLimit()), paging.Limit[int32](ctx, maxListedBackups)) {
		_, known := latest[t.Volume]
		if !known {
			latest[t.Volume] = data.MostRecent(t.Tenant, t.Volume)
		}
		rendered := renderTransfer(v, t)
		rendered.Latest = latest[t.Volume] == t
		res.Backups = append(res.Backups, rendered)
	}
	res.Truncated = len(res.GetBackups()) < len(found)
	if len(found) > 0 && !slices.ContainsFunc(found, func(t *service.Transfer) bool { return t.Tenant != found[0].Tenant }) {
		tenant = found[0].Tenant
	}
	if tenant != "" {
		res.UsedBytes, res.QuotaBytes = data.Usage(tenant)
		res.RetainedBytes, res.RetainedQuotaBytes = data.RetainedUsage(tenant)
	}
	return res, nil
}

// findTransfer returns a backup or restore by its ID, if the caller may use it.
func (b backupService) findTransfer(ctx context.Context, v *state.View, tenant, name string) (*service.Transfer, error) {
	in, err := b.a.tenantScope(ctx, tenant)
	if err != nil {
		return nil, err
	}
	t := state.DataOf(v).Transfer(strings.ToLower(name))
	if t == nil || t.State == service.TransferDeleting || !in(t.Tenant) {
		return nil, ci.FieldErrorf(ci.NotFound, "id", "there is no backup or restore %q; see `slipway volume backups`",
			ci.Cut(name, maxName))
	}
	return t, b.a.cfg.Caller(ctx).authorize(t.Tenant)
}

// GetBackup returns a backup or restore once it has changed.
func (b backupService) GetBackup(ctx context.Context, req *pb.GetBackupRequest) (*pb.GetBackupResponse, error) {
	rendered, version, err := pollView(ctx, b.a, req, func(v *state.View) (*pb.Backup, error) {
		t, err := b.findTransfer(ctx, v, req.GetTenant(), req.GetId())
		if err != nil {
			return nil, err
		}
		return renderTransfer(v, t), nil
	})
	return &pb.GetBackupResponse{Backup: rendered, Version: version}, err
}

// findVolume resolves ENV/SERVICE/NAME for a caller who may read and replace the service's data. The volume need not exist.
func (b backupService) findVolume(ctx context.Context, v *state.View, tenant, path string) (service.VolumeRef, ci.TenantID, error) {
	parts := strings.Split(path, "/")
	if len(parts) != 3 || slices.Contains(parts, "") || len(path) > 2*maxName || strings.ContainsRune(path, 0) {
		return service.VolumeRef{}, "", ci.FieldErrorf(ci.Invalid, "volume",
			"name the volume as ENV/SERVICE/NAME, as `slipway volume ls` does")
	}
	ref := service.VolumeRef{Key: service.Key{Environment: parts[0], Service: parts[1]}, Name: parts[2]}
	_, owner, err := b.a.findServiceName(ctx, v, tenant, ref.Key.Owner().Service)
	if err != nil {
		return ref, "", err
	}
	if volume := v.Volume(ref.Key, ref.Name); volume != nil && volume.Tenant != owner {
		return ref, "", ci.FieldErrorf(ci.NotFound, "volume", "volume %s does not exist; see `slipway volume ls`", ref)
	}
	return ref, owner, b.needAdmin(ctx, owner, ref, state.DataOf(v).WhyPrivate(owner, ref.Key))
}

// needAdmin refuses a member if there is a reason to.
func (b backupService) needAdmin(ctx context.Context, tenant ci.TenantID, ref fmt.Stringer, reason string) error {
	caller := b.a.cfg.Caller(ctx)
	if reason == "" || caller.roleIn(tenant) == ci.RoleAdmin {
		return nil
	}
	return ci.Errorf(ci.Forbidden, "operations on the data of %s need the role admin in tenant %s, because %s; %s has the role %s",
		ref, tenant, reason, caller.Actor.Name, caller.roleIn(tenant))
}

// transferID returns the same ID for a repeated request.
func transferID(kind string, ref service.VolumeRef, tenant ci.TenantID, idempotencyKey string) string {
	if idempotencyKey == "" {
		return id.New()
	}
	return id.Hash(strings.Join([]string{kind, string(tenant), ref.String(), idempotencyKey}, "\x00"))[:26]
}

// StartBackup starts a manual backup.
func (b backupService) StartBackup(ctx context.Context, req *pb.StartBackupRequest) (*pb.StartBackupResponse, error) {
	ref, tenant, err := b.findVolume(ctx, b.a.cfg.Store.View(), req.GetTenant(), req.GetVolume())
	if err != nil {
		return nil, err
	}
	if err := b.a.claimKey(ctx, tenant, keysOfData); err != nil {
		return nil, err
	}
	op := &state.StartBackup{ID: transferID("backup", ref, tenant, req.GetIdempotencyKey()), Volume: ref}
	if op.Identity, err = backups.NewKey(ctx, b.a.cfg.Vault, tenant, op.ID); err != nil {
		return nil, err
	}
	started, err := b.start(ctx, op, op.ID)
	return &pb.StartBackupResponse{Backup: started}, err
}

func (b backupService) start(ctx context.Context, op state.Op, transfer string) (*pb.Backup, error) {
	if err := b.a.propose(ctx, "", op); err != nil {
		return nil, err
	}
	v := b.a.cfg.Store.View()
	t := state.DataOf(v).Transfer(transfer)
	if t == nil {
		return nil, ci.Errorf(ci.Conflict, "%s was deleted as it started", transfer)
	}
	return renderTransfer(v, t), nil
}

// StartRestore starts to replace a volume by one of its backups.
func (b backupService) StartRestore(ctx context.Context, req *pb.StartRestoreRequest) (*pb.StartRestoreResponse, error) {
	v := b.a.cfg.Store.View()
	ref, tenant, err := b.findVolume(ctx, v, req.GetTenant(), req.GetVolume())
	if err != nil {
		return nil, err
	}
	var at time.Time
	if req.GetAt() != nil {
		at = req.GetAt().AsTime()
		if at.Unix() <= 0 || at.After(time.Now()) {
			return nil, ci.FieldErrorf(ci.Invalid, "at", "cannot restore to %s: the time now is %s", at.Format(time.RFC3339),
				time.Now().UTC().Format(time.RFC3339))
		}
	}
	backup, err := b.findBackup(ctx, v, tenant, ref, req.GetBackup(), at)
	if err != nil {
		return nil, err
	}
	if req.GetConfirm() != ref.String() {
		return nil, ci.FieldErrorf(ci.Invalid, "confirm", "a restore replaces the volume's data; confirm it with %s", ref)
	}
	if err := b.a.claimKey(ctx, tenant, keysOfData); err != nil {
		return nil, err
	}
	op := &state.StartRestore{ID: transferID("restore", ref, tenant, req.GetIdempotencyKey()), Volume: ref, Backup: backup.ID, At: at}
	op.Using = req.GetUsing()
	if !slices.Contains([]string{"", state.UsingBackup, state.UsingCurrent}, op.Using) {
		return nil, ci.FieldErrorf(ci.Invalid, "using", "%q is neither backup nor current", ci.Cut(op.Using, maxName))
	}
	if req.GetBackup() == "" && at.IsZero() {
		op.At = state.DataOf(v).DiscardedAfter(backup)
	}
	op.Replay = backup.WAL != nil && (req.GetLatest() || req.GetBackup() == "" || !at.IsZero())
	if req.GetAgent() != "" {
		a, err := findAgent(v, b.a.cfg.Caller(ctx), req.GetAgent())
		if err != nil {
			return nil, err
		}
		op.Agent = a.ID
	}
	started, err := b.start(ctx, op, op.ID)
	return &pb.StartRestoreResponse{Restore: started}, err
}

// findBackup returns the backup with an ID's suffix, else the one that covers a time, else the most recent.
func (b backupService) findBackup(
	ctx context.Context, v *state.View, tenant ci.TenantID, ref service.VolumeRef, suffix string, at time.Time,
) (backup *service.Transfer, err error) {
	suffix = strings.ToLower(suffix)
	found := slices.DeleteFunc(state.DataOf(v).Transfers(ref), func(t *service.Transfer) bool {
		return !t.Good() || t.Tenant != tenant || !strings.HasSuffix(t.ID, suffix)
	})
	switch {
	case len(found) == 0:
		err = ci.FieldErrorf(ci.NotFound, "backup", "volume %s has no complete %s; see `slipway volume backups`",
			ref, strings.TrimSpace("backup "+ci.Cut(suffix, maxName)))
	case len(found) > 1 && suffix != "":
		err = ci.FieldErrorf(ci.Invalid, "backup", "%q matches several backups; give more of the ID", suffix)
	case !at.IsZero():
		backup, err = coveringBackup(found, at)
	case suffix != "":
		backup = found[0]
	default:
		backup = state.DataOf(v).MostRecent(tenant, ref)
	}
	if err == nil && backup == nil {
		err = ci.FieldErrorf(ci.Invalid, "backup", "all backups of volume %s have data that a restore or an undo has discarded; choose one with --backup", ref)
	}
	if err == nil && backup.Guarded {
		err = b.needAdmin(ctx, tenant, ref, "the service was guarded when the backup was taken")
	}
	return backup, err
}

// coveringBackup chooses among backups, newest first. The bucket can have more WAL
// than is recorded, so the restore decides about a time after the end of the last one.
func coveringBackup(found []*service.Transfer, at time.Time) (best *service.Transfer, err error) {
	err = ci.FieldErrorf(ci.Invalid, "at", "a restore to a time needs `backup: continuous`; choose a backup with --backup")
	for _, t := range found {
		switch {
		case t.WAL == nil:
		case at.Before(t.WAL.From):
			earliest := t.WAL.From.Add(time.Second).UTC().Format(time.RFC3339)
			err = ci.FieldErrorf(ci.Invalid, "at", "the earliest time that can be restored is %s", earliest)
		case !at.After(t.WAL.Until):
			return t, nil
		case best == nil:
			best = t
		}
	}
	if best == nil {
		return nil, err
	}
	return best, nil
}

// VerifyBackup starts a trial restore, or returns the one of that backup that is running.
func (b backupService) VerifyBackup(ctx context.Context, req *pb.VerifyBackupRequest) (*pb.VerifyBackupResponse, error) {
	v := b.a.cfg.Store.View()
	ref, tenant, err := b.findVolume(ctx, v, req.GetTenant(), req.GetVolume())
	if err != nil {
		return nil, err
	}
	backup, err := b.findBackup(ctx, v, tenant, ref, req.GetBackup(), time.Time{})
	if err != nil {
		return nil, err
	}
	if err := b.a.claimKey(ctx, tenant, keysOfData); err != nil {
		return nil, err
	}
	op := &state.StartTrial{ID: transferID("trial", ref, tenant, req.GetIdempotencyKey()), Backup: backup.ID}
	started, err := b.start(ctx, op, op.ID)
	v = b.a.cfg.Store.View()
	if running := state.DataOf(v).Trial(backup); err != nil && running != nil {
		return &pb.VerifyBackupResponse{Trial: renderTransfer(v, running)}, nil
	}
	return &pb.VerifyBackupResponse{Trial: started}, err
}

// DeleteBackup deletes a backup, or cancels a backup or restore.
func (b backupService) DeleteBackup(ctx context.Context, req *pb.DeleteBackupRequest) (*pb.DeleteBackupResponse, error) {
	t, err := b.findTransfer(ctx, b.a.cfg.Store.View(), req.GetTenant(), req.GetId())
	if err != nil {
		return nil, err
	}
	return &pb.DeleteBackupResponse{}, b.a.propose(ctx, "", &state.DeleteTransfer{ID: t.ID, Cancel: req.GetCancel()})
}

// SetBackupQuota limits the size of a tenant's backups.
func (b backupService) SetBackupQuota(ctx context.Context, req *pb.SetBackupQuotaRequest) (*pb.SetBackupQuotaResponse, error) {
	t, err := b.a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	changed, err := b.a.save(ctx, &state.SetBackupQuota{Tenant: t.ID, Bytes: req.GetQuotaBytes(), Retained: req.GetRetained()})
	if req.GetRetained() {
		_, quota := state.DataOf(b.a.cfg.Store.View()).RetainedUsage(t.ID)
		return &pb.SetBackupQuotaResponse{QuotaBytes: quota, Changed: changed}, err
	}
	return &pb.SetBackupQuotaResponse{QuotaBytes: cmp.Or(req.GetQuotaBytes(), state.DefaultBackupQuota), Changed: changed}, err
}
