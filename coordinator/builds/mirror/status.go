package mirror

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// reportAfter is the time between two stored errors of one registry on one coordinator.
	reportAfter   = 10 * time.Second
	maxErrorText  = 500
	statusTimeout = 15 * time.Second
)

// Failure is an error of a registry, for administrators.
type Failure struct {
	Text string
	At   time.Time
}

// report stores an error in the bucket, where every coordinator finds it.
func (m *Mirror) report(ctx context.Context, from source, cause error) {
	now := m.now()
	from.mu.Lock()
	due := now.Sub(from.reported) >= reportAfter
	if due {
		from.reported = now
	}
	from.mu.Unlock()
	if !due {
		return
	}
	failure := Failure{Text: ci.Cut(cause.Error(), maxErrorText), At: now}
	m.cfg.Log.WarnContext(ctx, "the image mirror cannot use a registry", "registry", from.settings.Name, "error", failure.Text)
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_ = m.writeRecord(ctx, m.errorKey(from.endpoint), failure) // the log has it
}

// Status is what the bucket holds. The keys of its maps are the names of registries.
type Status struct {
	Total    int64
	Bytes    map[string]int64
	Failures map[string]Failure
}

// Status measures the mirror.
func (m *Mirror) Status(ctx context.Context) (Status, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	entries, err := m.entries(ctx)
	if err != nil {
		return Status{}, err
	}
	s := Status{Bytes: map[string]int64{}, Failures: map[string]Failure{}}
	byOrigin := map[string]int64{}
	for _, e := range entries {
		s.Total += e.size
		byOrigin[e.originDir()] += e.size
	}
	for _, r := range m.cfg.Settings().Registries {
		s.Bytes[r.Name] = byOrigin[m.originDir(r.Endpoint())]
		s.Failures[r.Name], err = readRecord[Failure](ctx, m.cfg.Bucket, m.errorKey(r.Endpoint()))
		if err != nil {
			return Status{}, err
		}
	}
	return s, nil
}
