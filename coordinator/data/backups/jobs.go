package backups

import (
	"context"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/service"
)

// newJob describes a transfer's deployment and volume to its agent.
func (t *term) newJob(ctx context.Context, v *state.View, transfer *service.Transfer) (*service.TransferJob, error) {
	d := state.DataOf(v).DeploymentFor(transfer)
	if d == nil && transfer.Deployment == 0 { // the agent copies files without an image
		return &service.TransferJob{
			Assignment: service.Assignment{Key: transfer.Volume.Key, Tenant: transfer.Tenant}, Kind: transfer.Kind, Revision: transfer.Revision,
			Volume: service.VolumeMount{Mount: service.Mount{Name: transfer.Volume.Name}, ID: transfer.VolumeID, MustExist: transfer.IsBackup()},
		}, nil
	}
	assignment, err := state.DataOf(v).Assignment(transfer)
	if err != nil {
		return nil, err
	}
	credentials, err := t.Vault.TransferCredentials(ctx, v, d)
	if err != nil {
		return nil, err
	}
	job := &service.TransferJob{Assignment: assignment, Credentials: *credentials, Kind: transfer.Kind, Revision: transfer.Revision}
	if i := slices.IndexFunc(d.Config.Volumes, func(m service.Mount) bool { return m.Name == transfer.Volume.Name }); i >= 0 {
		job.Volume = service.VolumeMount{Mount: d.Config.Volumes[i], ID: transfer.VolumeID, MustExist: transfer.IsBackup()}
	}
	return job, nil
}

// addKey gives a job the key of a backup or move. An agent that uploads gets only its public half.
func (t *term) addKey(ctx context.Context, job *service.TransferJob, of *service.Transfer, uploads bool) error {
	identity, err := openKey(ctx, t.Vault, of)
	switch {
	case err != nil:
	case uploads:
		job.Recipient = identity.Recipient().String()
	default:
		job.Identity = identity.String()
	}
	return err
}

// backupJob describes a transfer that writes or reads a backup.
func (t *term) backupJob(ctx context.Context, v *state.View, transfer, backup *service.Transfer) (*service.TransferJob, error) {
	job, err := t.newJob(ctx, v, transfer)
	if err != nil {
		return nil, err
	}
	data := state.DataOf(v)
	job.Backup = transfer.ID
	job.Method = service.BackupMethod{Format: backup.Format}
	if backup.Format != service.FormatFiles && backup.Format != service.FormatPostgresBase {
		job.Method = data.Method(data.DeploymentFor(transfer), transfer.Volume.Name)
	}
	job.Stored = backup.Progress.Stored
	job.Bytes = backup.Progress.Bytes
	job.At = transfer.At
	job.Last = transfer.Last
	for _, other := range data.Transfers(transfer.Volume) {
		if other.Archiving() {
			job.Archiving = append(job.Archiving, other.ID)
		}
	}
	return job, t.addKey(ctx, job, backup, transfer.IsBackup())
}

func (t *term) moveJob(ctx context.Context, v *state.View, move *service.Transfer, sends bool) (job *service.TransferJob, err error) {
	job = &service.TransferJob{Kind: move.Kind, Revision: move.Revision, Assignment: service.Assignment{Key: move.Volume.Key, Tenant: move.Tenant}}
	if v.Deployment(move.Volume.Key, move.Deployment) != nil { // the target pulls the image before the instance stops
		side := *move
		if sends {
			side.Agent = move.Move.From
		}
		job, err = t.newJob(ctx, v, &side)
		if err != nil {
			return nil, err
		}
	}
	job.Assignment.Volumes = nil
	for _, moved := range move.Move.Volumes {
		mount := service.VolumeMount{Mount: service.Mount{Name: moved.Name}, ID: moved.To}
		if sends {
			mount.ID = moved.From
		}
		job.Assignment.Volumes = append(job.Assignment.Volumes, mount)
	}
	return job, t.addKey(ctx, job, move, sends)
}

func (t *term) upgradeJob(ctx context.Context, v *state.View, upgrade *service.Transfer) (*service.TransferJob, error) {
	job, err := t.newJob(ctx, v, upgrade)
	if err != nil {
		return nil, err
	}
	before := *upgrade
	before.Deployment = v.Service(upgrade.Volume.Key).Current
	previous, err := state.DataOf(v).Assignment(&before)
	job.Previous = &previous
	return job, err
}
