package state

import (
	"fmt"
	"slices"
	"time"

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
		&RegisterAgent{Agent: ci.Agent{ID: "storage", Name: "storage", Slots: 1, Capabilities: []ci.Capability{"service_data"}}},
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

// dataCareOps archives, verifies, moves, restores and upgrades a database.
func dataCareOps() []Op {
	key := service.Key{Environment: "beta", Service: "kept"}
	db := service.VolumeRef{Key: key.Companion("db"), Name: service.DatabaseVolume}
	sealed := ci.Sealed{Key: "k", Data: []byte{1}}
	at := time.Unix(1, 0).UTC()
	archive := &service.WALArchive{Timeline: 1, SegmentSize: 2, Start: 3, End: 4, From: at, Until: at, Stored: 5, VolumeID: "kept", Error: "e"}
	deploy := func(id string, number int) []Op {
		config := service.Config{
			Databases: []service.Database{{Name: "db", Type: service.Postgres, Image: fmt.Sprintf("sha256:%064d", number)}},
			Backups:   []service.BackupPolicy{{Name: "db", Database: true, Schedule: "daily", Keep: 1, Continuous: true}},
		}
		return []Op{
			releaseOf(id, "keeper", key.Service, config),
			&StartDeployment{ID: id, Key: key, Kind: service.KindDeploy, Release: id, Supersede: true},
			&DeployDatabase{ID: id + "-db", Owner: key, Deployment: number, Resource: "db", Password: sealed},
		}
	}
	ops := []Op{&RaiseLevel{Level: dataLevel}, &CreateTenant{Tenant: ci.Tenant{ID: "keeper"}}}
	for _, id := range []ci.AgentID{"east", "west"} {
		agent := ci.Agent{ID: id, Name: string(id), Slots: 1, Capabilities: []ci.Capability{"service_data", ci.CapDataCare}}
		ops = append(ops, &RegisterAgent{Agent: agent}, &ReportHost{Agent: id, Incarnation: 1, Report: service.Report{Host: &service.Host{}}})
	}
	found := service.VolumeReport{ID: "kept", Key: db.Key, Name: db.Name, Tenant: "keeper", Mark: service.VolumeMark{Generation: 1}, Copied: true}
	server := service.Instance{ID: "kept", Deployment: 1, Agent: "east", Want: service.WantRun, Status: service.Status{State: service.StateHealthy}}
	return slices.Concat(ops, deploy("kept1", 1), []Op{
		&ReportHost{Agent: "east", Incarnation: 1, Report: service.Report{Volumes: []service.VolumeReport{found}}},
		&ReconcileService{Key: db.Key, Version: 1, Phase: service.PhaseSucceeded, Instances: []service.Instance{server}},
		&ReconcileService{Key: key, Version: 1, Phase: service.PhaseSucceeded},
		&StartBackup{ID: "base", Volume: db, Identity: sealed, Scheduled: true},
		&UpdateTransfer{ID: "base", State: service.TransferSucceeded, Warning: "w", Amended: true, WAL: archive},
		&CatalogBackup{ID: "base", WrappingKey: "k"},
		&UpdateWAL{Backup: "base", VolumeID: "kept", End: 5, Until: at, Stored: 6, Error: "e", Close: true},
		&ImportBackup{Backup: service.Transfer{ID: "found", Volume: db, Tenant: "keeper", State: service.TransferSucceeded, WAL: archive}},
		&StartTrial{ID: "trial", Backup: "base"},
		&StartMove{ID: "move", Key: db.Key, From: "east", To: "west", Identity: sealed},
		&UpdateTransfer{ID: "move", State: service.TransferRunning, Pass: 2, Final: true},
		&UpdateTransfer{ID: "move", State: service.TransferSucceeded},
		&UndoVolume{Copy: "kept", Failure: "f"},
		&StartRestore{ID: "replay", Volume: db, Backup: "base", Retain: true, Replay: true, At: at},
		&AgentSilent{ID: "east"},
		&RelocateRestore{ID: "replay", VolumeID: "relocated"},
		&UpdateTransfer{ID: "replay", State: service.TransferSucceeded},
		&AgentHeard{ID: "east"},
		&ExpireVolume{ID: "kept"},
		&RotateDatabasePassword{ID: "rotation", Key: db.Key, Password: sealed},
	}, deploy("kept3", 3), []Op{&UpgradeDatabase{ID: "conversion", Key: db.Key}})
}
