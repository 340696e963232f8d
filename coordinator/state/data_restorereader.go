package state

import (
	"bytes"
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// The values of StartRestore.Using.
const (
	UsingBackup  = "backup"
	UsingCurrent = "current"
)

// reader is what reads a backup into a volume: a deployment, the backup's own setup, or for plain files neither.
type reader struct {
	// deployment gives the limits and mounts by which a host is chosen. Only a real one has a number.
	deployment *service.Deployment
	setup      *service.VolumeSetup
}

// chooseReader is the one place that decides how restores and trial restores read a backup. dep may be nil.
func (d Data) chooseReader(ref service.VolumeRef, dep *service.Deployment, backup *service.Transfer, using string) (reader, error) {
	own := backup.Good() && backup.Volume == ref && backup.Tenant == d.v.ServiceOwner(ref.Key.Service)
	if d.v.Level() < setupLevel || !own || using == UsingCurrent {
		return reader{deployment: dep}, d.checkRestore(ref, dep, backup)
	}
	if d.v.Environment(ref.Key.Environment) == nil {
		return reader{}, noEnvironment(ref.Key.Environment)
	}
	setup := d.backupSetup(backup)
	row := d.Database(ref.Key)
	plain := setup == nil && backup.Format == service.FormatFiles
	switch {
	case setup != nil && row != nil && row.Type != setup.Config.Runs:
		return reader{}, ci.Errorf(ci.Invalid, "backup %s holds %s data, and resource %s is now %s",
			backup.ID, setup.Config.Runs, ref.Key.Resource(), row.Type)
	case setup == nil && !plain && using == UsingBackup:
		return reader{}, ci.FieldErrorf(ci.Invalid, "using", "backup %s is from a version that did not record its commands", backup.ID)
	case plain && dep == nil:
		return reader{deployment: d.withAllMounts(&service.Deployment{Key: ref.Key, Tenant: backup.Tenant})}, nil
	case setup == nil, dep != nil && using == "" && d.understands(dep, backup, setup):
		return reader{deployment: dep}, d.checkRestore(ref, dep, backup)
	}
	standIn := d.withAllMounts(d.deploymentWith(ref.Key, setup))
	if dep != nil {
		standIn.Config = dep.Config // it will run on the restored volume
	}
	return reader{deployment: standIn, setup: setup}, nil
}

// withAllMounts keeps the volumes of a service that is not deployed on one host.
func (d Data) withAllMounts(standIn *service.Deployment) *service.Deployment {
	standIn.Config.Volumes = nil
	for _, volume := range d.v.VolumesOf(standIn.Key) {
		standIn.Config.Volumes = append(standIn.Config.Volumes, service.Mount{Name: volume.Mount()})
	}
	return standIn
}

// understands reports whether a deployment can be expected to read a backup that a setup has written.
func (d Data) understands(dep *service.Deployment, backup *service.Transfer, setup *service.VolumeSetup) bool {
	if dep.Config.Runs != "" {
		// A dump loads into the images that its data has since been converted for.
		isDump := backup.Format == string(dep.Config.Runs)
		return d.Image(dep.Key, dep.Number) == setup.Release.Digest || (isDump && d.DiscardedAfter(backup).IsZero())
	}
	command := setup.Config.Backup(backup.Volume.Name, false).Dump
	if !slices.Equal(command, d.Method(dep, backup.Volume.Name).Dump) {
		return false
	}
	line := strings.Join(command, " ")
	contents := d.v.Release(dep.Release).File.Contents
	return !slices.ContainsFunc(setup.Config.Files, func(f service.ContainerFile) bool {
		same := slices.Contains(dep.Config.Files, f) && bytes.Equal(contents[f.Source], setup.Release.File.Contents[f.Source])
		return !same && strings.Contains(line, path.Base(f.Path))
	})
}
