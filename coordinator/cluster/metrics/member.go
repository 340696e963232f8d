package metrics

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/slipway-ci/slipway/shared/base/metric"
	"github.com/slipway-ci/slipway/shared/base/walltime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/memberhealth"
)

var (
	noDrivers   = metric.NewGauge("slipway_scaler_drivers_missing", "Scaling drivers that a group uses and this member lacks.")
	missingKeys = metric.NewGauge("slipway_secret_keys_missing", "Wrapping keys that the state uses and this member lacks.")
	storeUp     = metric.NewGauge("slipway_object_store_up", "1 if the S3 bucket answered this member's last probe.")
	diskFree    = metric.NewGauge("slipway_disk_free_bytes", "Free space on the disk of this member's Raft log.")
	diskLow     = metric.NewGauge("slipway_disk_low", "1 if that disk is nearly out of space or inodes.")
	memoryFull  = metric.NewGauge("slipway_memory_full", "1 if this member lacks the memory for a tenant's new runs.")
	lastBackup  = metric.NewGauge("slipway_snapshot_saved_timestamp_seconds", "When this process last sent a complete snapshot to a client; 0 if it has not.")
)

// The consumers of secrets, for SecretsReleased.
const (
	ToStep     = "step"
	ToInstance = "instance"
)

// member holds what happens on one member and is not in the replicated state.
type member struct {
	releases, webhooks metric.Counter
	saved              atomic.Pointer[time.Time]
}

func newMember(s *metric.Set) *member {
	m := &member{
		releases: s.Counter("slipway_secret_releases_total", "Requests of agents to this member for the secrets of a step or an instance.", "consumer", "result"),
		webhooks: s.Counter("slipway_webhook_requests_total", "Webhook requests that this member answered, by result.", "result"),
	}
	for _, result := range []string{"released", "refused", "failed"} {
		m.releases.Begin(ToStep, result)
		m.releases.Begin(ToInstance, result)
	}
	for _, result := range webhookResults {
		m.webhooks.Begin(result)
	}
	return m
}

func (m *Metrics) readMember(report metric.Report) {
	report(lastBackup, m.member.savedAt())
	report(noDrivers, float64(len(m.host().MissingDrivers)))
	disk := m.host().Disk
	if disk.Size > 0 {
		report(diskFree, float64(disk.Free))
		report(diskLow, one(disk.Low()))
	}
	if m.cfg.MissingKeys != nil {
		report(missingKeys, float64(len(m.cfg.MissingKeys())))
	}
	if m.cfg.MemoryWarnings != nil {
		report(memoryFull, one(len(m.cfg.MemoryWarnings()) > 0))
	}
	if m.cfg.StoreProblem != nil {
		report(storeUp, one(m.cfg.StoreProblem() == nil))
	}
}

func (m *Metrics) host() memberhealth.Report {
	if m.cfg.Host == nil {
		return memberhealth.Report{}
	}
	return m.cfg.Host()
}

// SnapshotSaved records that a client has received a complete snapshot.
func (m *Metrics) SnapshotSaved() { m.member.saved.Store(new(time.Now())) }

// savedAt returns the Unix time of the last snapshot by the current clock, which may have been corrected since, or 0.
func (m *member) savedAt() float64 {
	saved := m.saved.Load()
	if saved == nil {
		return 0
	}
	if walltime.Future(saved.Round(0), time.Now()) {
		return float64(time.Now().Add(-time.Since(*saved)).Unix())
	}
	return float64(saved.Unix())
}

// SecretsReleased counts the outcome of a request for secrets. "Refused" is the tenant's to
// fix, such as a secret that does not exist; "failed" is the operator's.
func (m *Metrics) SecretsReleased(consumer string, err error) {
	switch {
	case errors.Is(err, context.Canceled):
	case err == nil:
		m.member.releases.Add(consumer, "released")
	case ci.KindOf(err) == ci.NotFound:
		m.member.releases.Add(consumer, "refused")
	default:
		m.member.releases.Add(consumer, "failed")
	}
}

var webhookResults = map[int]string{
	http.StatusAccepted: "accepted", http.StatusOK: "ignored", http.StatusUnauthorized: "bad_signature",
	http.StatusNotFound: "unknown_forge", http.StatusBadRequest: "invalid", http.StatusServiceUnavailable: "unavailable",
}

// WebhookAnswered counts a webhook request by its HTTP status. There is no forge label,
// because any unauthenticated client can choose the name in the path.
func (m *Metrics) WebhookAnswered(status int) {
	result, ok := webhookResults[status]
	if !ok {
		result = "invalid"
	}
	m.member.webhooks.Add(result)
}
