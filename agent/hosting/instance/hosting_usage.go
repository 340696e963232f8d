package instance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/docker/docker/api/types/container"
	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/agent/hosting/metricstore"
	"github.com/slipway-ci/slipway/agent/network/proxy/table"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// maxStatsCalls is high because an engine may answer only at its next collection, once a second.
	maxStatsCalls = 64
	// maxReadingGap is the longest time between two readings that still makes a sample.
	maxReadingGap = 6 * telemetry.Interval
	compactEvery  = 5 * time.Minute
)

// reading is a container's resource use at one time.
type reading struct {
	at     time.Time
	cpu    time.Duration // since it started
	memory int64
}

// usage turns the readings of one instance into samples.
type usage struct {
	last         reading // zero if the container was not running
	restarts     int
	healthySince time.Time // zero while it is not healthy
}

// next returns the values since the previous call. r is zero if there is no reading.
func (u *usage) next(now time.Time, status service.Status, r reading) (v telemetry.Values) {
	v.Restarts = max(status.Restarts-u.restarts, 0)
	if status.State != service.StateHealthy || v.Restarts > 0 {
		u.healthySince = time.Time{}
	} else if u.healthySince.IsZero() {
		u.healthySince = now
	}
	last := u.last
	if u.restarts = status.Restarts; !r.at.IsZero() || v.Restarts > 0 {
		u.last = r
	}
	// A restarted container counts its CPU from zero.
	if elapsed := r.at.Sub(last.at); !last.at.IsZero() && elapsed > 0 && elapsed <= maxReadingGap && v.Restarts == 0 && r.cpu >= last.cpu {
		v.Seconds, v.CPUSeconds = elapsed.Seconds(), (r.cpu - last.cpu).Seconds()
		v.Intervals = max(int(elapsed.Round(telemetry.Interval)/telemetry.Interval), 1)
		v.ByteSeconds, v.PeakMemory = float64(r.memory)*v.Seconds, r.memory
	}
	if v != (telemetry.Values{}) {
		v.Starting = u.healthySince.IsZero() || last.at.Sub(u.healthySince) < telemetry.WarmUp
	}
	return v
}

// labels says what the metrics of the instance are counted under.
func (w *worker) labels() table.Labels {
	a := w.snapshot().Assignment
	return table.Labels{Tenant: a.Tenant, Process: a.Process, Deployment: a.Deployment, Release: a.Release}
}

// measure stores the CPU, memory and restarts of all instances in each interval.
func (m *Manager) measure(ctx context.Context) error {
	store, known := metricstore.Store(m.cfg.MetricsDir), map[*worker]*usage{}
	for _, w := range m.all() {
		known[w] = &usage{restarts: w.snapshot().Status.Restarts} // the previous agent has counted those
	}
	var problem lastError
	var compacted time.Time
	for retry.Pause(ctx, time.Until(time.Now().Truncate(telemetry.Interval).Add(telemetry.Interval))) {
		workers := m.all()
		readings, err := m.readUsage(ctx, workers)
		now, current := time.Now(), map[*worker]*usage{}
		var samples []telemetry.Sample
		for i, w := range workers {
			current[w] = cmp.Or(known[w], &usage{})
			if v := current[w].next(now, w.snapshot().Status, readings[i]); v != (telemetry.Values{}) {
				samples = append(samples, telemetry.Sample{Series: w.labels().Series(w.key, w.id), Values: v})
			}
		}
		known, err = current, errors.Join(err, store.Append(now, samples))
		if now.Sub(compacted) >= compactEvery {
			compacted, err = now, errors.Join(err, store.Compact(now))
		}
		problem.log(ctx, m.cfg.Log, "cannot record the metrics of services", err)
	}
	return nil
}

// readUsage returns a reading for each worker, which is zero if its container does not run.
func (m *Manager) readUsage(ctx context.Context, workers []*worker) ([]reading, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*telemetry.Interval)
	defer cancel()
	readings := make([]reading, len(workers))
	var g errgroup.Group
	g.SetLimit(maxStatsCalls)
	for i, w := range workers {
		if !running(w.snapshot().Status.State) {
			continue
		}
		g.Go(func() (err error) {
			if readings[i], err = m.engine.usage(ctx, w.id); !running(w.snapshot().Status.State) {
				return nil // it has just stopped
			}
			return err
		})
	}
	return readings, g.Wait()
}

func (e *engine) usage(ctx context.Context, id service.InstanceID) (reading, error) {
	res, err := e.api.ContainerStatsOneShot(ctx, containerName(id))
	if err != nil {
		return reading{}, err
	}
	defer res.Body.Close()
	var stats container.StatsResponse
	if err := json.NewDecoder(res.Body).Decode(&stats); err != nil || stats.Read.IsZero() {
		return reading{}, err
	}
	// The kernel can drop inactive file pages, so they are left out as in `docker stats`. Cgroup v1 has the first name.
	memory := stats.MemoryStats
	cache := min(cmp.Or(memory.Stats["total_inactive_file"], memory.Stats["inactive_file"]), memory.Usage)
	return reading{at: stats.Read, cpu: time.Duration(stats.CPUStats.CPUUsage.TotalUsage), memory: int64(memory.Usage - cache)}, nil
}
