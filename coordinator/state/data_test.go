package state

import (
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// dataOps deploys a database, and backs a volume up and restores it. Package backups tests the behavior.
func dataOps() []Op {
	key, sealed := service.Key{Environment: "beta", Service: "stored"}, ci.Sealed{Key: "k", Data: []byte{1}}
	files := service.VolumeRef{Key: key, Name: "files"}
	limits := ci.Resources{MilliCPU: 1, Memory: 1}
	policy := service.BackupPolicy{Name: "other", Schedule: "daily", TZ: "UTC", Keep: 1, Dump: []string{"d"}, Restore: []string{"r"}}
	config := service.Config{
		Replicas: 1, Volumes: []service.Mount{{Name: files.Name, Path: "/files"}},
		Databases: []service.Database{{Name: "db", Type: service.Postgres, Image: "postgres:17", Resources: limits}},
		Backups:   []service.BackupPolicy{policy},
		Resources: limits,
	}
	report := service.Report{Volumes: []service.VolumeReport{{ID: "stored", Key: key, Name: files.Name, Tenant: "shop"}}}
	return []Op{
		&RegisterAgent{Agent: ci.Agent{ID: "storage", Name: "storage", Slots: 1, Capabilities: []ci.Capability{ci.CapServiceData}}},
		releaseOf("stored", "shop", "stored", config),
		&StartDeployment{ID: "stored", Key: key, Kind: service.KindDeploy, Release: "stored"},
		&DeployDatabase{ID: "stored-db", Owner: key, Deployment: 1, Resource: "db", Password: sealed},
		&ForgetDatabase{Key: key.Companion("cache")},
		&ReportHost{Agent: "storage", Incarnation: 1, Report: report},
		&SetBackupQuota{Tenant: "shop", Bytes: 1 << 30},
		&StartBackup{ID: "backup", Volume: files, Identity: sealed, Scheduled: true},
		&UpdateTransfer{ID: "backup", State: service.TransferSucceeded, Progress: service.TransferProgress{Bytes: 2, Stored: 1}},
		&StartRestore{ID: "restore", Volume: files, Backup: "backup", Agent: "storage"},
		&UpdateTransfer{ID: "restore", State: service.TransferFailed, Error: "e"},
		&DeleteTransfer{ID: "restore", Expired: true},
		&CleanTransfer{ID: "restore"},
	}
}
