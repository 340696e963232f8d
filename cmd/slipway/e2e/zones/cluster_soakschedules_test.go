//go:build e2e && soak

package zones

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/client"
	"github.com/slipway-ci/slipway/cmd/slipway/e2e/internal/soakcheck"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// notesFile has a job, and a volume whose data spans several parts of a backup.
const notesFile = `service: notes
deploy:
  command: |
    cd /data
    test -e sums || { head -c 10000000 /dev/urandom > blob && sha256sum blob > sums; }
    exec httpd -f -p "$PORT"
  port: 8080
  public: false
  health: { interval: 2s, timeout: 10s, healthy_after: 0 }
  stop: { signal: SIGKILL }
  volumes:
    - { name: data, path: /data, backup: { schedule: "* * * * *", keep: 5 } }
jobs:
  report:
    schedule: "@every 20s"
    timeout: 40s
    command: |
      nonce=$(cat /proc/sys/kernel/random/uuid)
      until timeout 5 wget -qO- "http://` + ledgerAddr + `/?tick=$SLIPWAY_JOB_TICK&nonce=$nonce"; do sleep 1; done
`

func (s *soak) startSchedules() {
	if _, err := s.try(notesFile, "deploy", "prod", "-f", "-", "--wait", "--image", busyboxImage); err != nil {
		s.t.Fatal(err)
	}
	s.record.Schedules.From = time.Now()
}

// collectBackups notes the finished backups before they expire.
func (s *soak) collectBackups() error {
	backups := client.Service(s.client, slipwayv1connect.NewBackupServiceClient)
	list, err := backups.ListBackups(s.call(), &pb.ListBackupsRequest{Environment: "prod", Service: "notes"})
	for _, b := range list.GetBackups() {
		if b.GetDone() {
			s.backups[b.GetId()] = soakcheck.Backup{ID: b.GetId(), Error: b.GetError(), From: b.GetStartedAt().AsTime(), To: b.GetFinishedAt().AsTime()}
		}
	}
	return err
}

// finishSchedules damages the volume and restores it. It then removes the service and the volume,
// so that anything that remains of them is a leftover.
func (s *soak) finishSchedules() {
	until(s.t, "the backups are read", func() bool { return s.collectBackups() == nil })
	r := &s.record.Schedules
	r.To, r.Jobs, r.Backups = time.Now(), s.project.reportedJobs(), slices.Collect(maps.Values(s.backups))
	newest := soakcheck.Backup{ID: "none"}
	for _, b := range r.Backups {
		if b.Error == "" && b.To.After(newest.To) {
			newest = b
		}
	}
	exec := func(script string) []string {
		return []string{"service", "exec", "prod", "--service", "notes", "--", "sh", "-ec", script}
	}
	for _, args := range [][]string{
		exec("cd /data; echo damaged > blob; touch later"),
		strings.Fields("volume restore prod/notes/data --yes --backup " + newest.ID),
		exec("cd /data; sha256sum -c sums; test ! -e later"),
		strings.Fields("service rm prod --service notes --wait --yes"),
		strings.Fields("volume rm prod/notes/data --yes"),
	} {
		if _, err := s.try("", args...); err != nil {
			r.Restore += err.Error()
		}
	}
}
