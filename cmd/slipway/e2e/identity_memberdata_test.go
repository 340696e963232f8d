//go:build e2e

package e2e

import "strings"

// The member's moves on databases and backups.
func init() {
	memberReads = append(memberReads, "BackupService/ListBackups", "BackupService/GetBackup")
	for _, method := range []string{"BackupService/StartBackup", "BackupService/StartRestore", "VolumeService/VerifyBackup", "VolumeService/UndoVolume"} {
		memberMoves[method] = func(m *model) {
			volume := "prod/ledger/data"
			request := args{"volume": volume}
			if method == "BackupService/StartRestore" || method == "VolumeService/UndoVolume" {
				request["confirm"] = volume
			}
			if body := m.call(method, request); !strings.Contains(body, "permission_denied") {
				m.t.Fatalf("%s of %s: %s", method, volume, body)
			}
		}
	}
	for method, request := range map[string]args{
		"VolumeService/MoveService":            {"environment": "prod", "service": "api"},
		"VolumeService/RotateDatabasePassword": {"environment": "prod", "service": "api", "resource": "db"},
	} {
		memberMoves[method] = func(m *model) {
			if body := m.call(method, request); !strings.Contains(body, "permission_denied") {
				m.t.Fatalf("%s: %s", method, body)
			}
		}
	}
	memberMoves["DeployService/Deploy with a database"] = func(m *model) {
		file := m.serviceFile("api", "DB", "") + "resources: { db: { type: redis, image: 'sha256:" + strings.Repeat("0", 64) + "' } }\n"
		m.deployFile("prod", file)
		m.check()
		body := m.call("HostingService/GetService", args{"environment": "prod", "service": "api--db"})
		if !strings.Contains(body, "not_found") {
			m.t.Fatalf("a database has started without passing the gates: %s", body)
		}
	}
}
