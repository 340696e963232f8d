package service

import (
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Volume is a Docker volume that is pinned to one host. It outlives its service. Only an explicit,
// audited request deletes it, or the end of its retention after another volume has replaced it.
type Volume struct {
	ID  string // random; also a label of the Docker volume
	Key Key
	// Name is the name of the mount. A copy that no instance may use has a suffix that starts with two hyphens.
	Name      string
	Tenant    ci.TenantID
	Agent     ci.AgentID
	AgentName string
	// Created is set once the agent has reported the volume. From then on a
	// missing volume is an error and is never replaced by an empty one.
	Created   bool
	Deleting  bool `json:",omitempty"`
	CreatedAt time.Time

	// Generation is the Unix time in nanoseconds at which the volume last entered or left service. The default is CreatedAt.
	Generation int64 `json:",omitempty"`
	// Origin is the ID of the empty volume from which the data descends. The default is ID.
	Origin string `json:",omitempty"`
	// Probation lasts until an instance is healthy on a volume that has replaced another.
	Probation *Probation `json:",omitempty"`
	Retained  *Retention `json:",omitempty"`
	// Superseded says that the volume was replaced after the cluster snapshot that describes it.
	Superseded bool `json:",omitempty"`

	History *VolumeHistory `json:",omitempty"`
	// Setup is the database that last used the volume. It is outdated while a deployment uses it.
	Setup *VolumeSetup `json:",omitempty"`
}

// VolumeSetup is the image, files and settings with which data was written. It holds copies, because
// volumes and backups outlive their deployments and releases.
type VolumeSetup struct {
	Config  Config
	Secrets []PinnedSecret `json:",omitempty"`
	Release Release
}

// Mount returns the name of the mount that the volume is, was or will be used for.
func (v *Volume) Mount() string {
	name, _, _ := strings.Cut(v.Name, "--")
	return name
}

// Current reports whether instances get this volume, and not another copy.
func (v *Volume) Current() bool { return !v.Deleting && v.Name == v.Mount() }

// Probation names what is undone if a service does not start on a new volume.
type Probation struct {
	Previous string // the ID of the replaced volume
	Transfer string
}

// Retention describes a volume that has been replaced, and can be swapped back.
type Retention struct {
	Reason string
	// Until is zero while the period has not begun, because the host is unreachable.
	Until time.Time `json:",omitzero"`
	// Deployment is the deployment of a database whose image wrote the data.
	Deployment int `json:",omitempty"`
	// Unproven marks a copy that may never have been completed.
	Unproven bool `json:",omitempty"`
	// Guarded says that a member could not read the data when it was replaced.
	Guarded bool `json:",omitempty"`
	// Bytes is the size of the copy's files, once its host has reported that.
	Bytes int64 `json:",omitempty"`
}

// VolumeMark is what a host stores about a volume, so that a cluster that is restored from
// an older snapshot can find the current one.
type VolumeMark struct {
	Generation int64
	Retired    bool `json:",omitempty"`
}
