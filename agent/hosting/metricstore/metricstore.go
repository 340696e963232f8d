// Package metricstore keeps the metrics and access logs of a host's services on disk.
//
// Each service has a directory with one file for each quarter of an hour. The agent and its proxies,
// of which two run during an upgrade, append the increase of their counters to the same files. No
// process holds a total, so a restart neither resets a counter nor counts anything again.
package metricstore

import (
	"bytes"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/hosting/telemetry"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	segment = 15 * time.Minute
	// A segment's file is named by its start, in Unix seconds, and one of these.
	detailSuffix, coarseSuffix = ".detail", ".coarse"
)

// Store is the directory of the metrics. Its parent must exist. Several processes may use it concurrently.
type Store string

// dir includes the tenant, because another tenant can take over a service's name.
func (s Store) dir(key service.Key, tenant ci.TenantID) string {
	sum := sha256.Sum256([]byte(string(tenant) + " " + key.String()))
	return filepath.Join(string(s), hex.EncodeToString(sum[:16]))
}

func segmentFile(dir string, start time.Time, suffix string) string {
	return filepath.Join(dir, strconv.FormatInt(start.Unix(), 10)+suffix)
}

// appendFile adds lines in one write, and returns the size that the file had before.
func (s Store) appendFile(path string, lines []byte) (size int64, err error) {
	const flags = os.O_WRONLY | os.O_APPEND | os.O_CREATE
	f, err := os.OpenFile(path, flags, 0o600)
	if errors.Is(err, fs.ErrNotExist) {
		// Not MkdirAll: a proxy must not recreate the directory of an agent that was deleted.
		_, _ = os.Mkdir(string(s), 0o700), os.Mkdir(filepath.Dir(path), 0o700)
		f, err = os.OpenFile(path, flags, 0o600)
	}
	if err != nil {
		return 0, err
	}
	if info, err := f.Stat(); err == nil {
		size = info.Size()
	}
	// The line break ends a line that a full disk has cut short.
	_, err = f.Write(append([]byte{'\n'}, lines...))
	return size, errors.Join(err, f.Close())
}

// appendSample puts the time first, so that a reader can skip the line without decoding it.
func appendSample(lines []byte, sample telemetry.Sample) []byte {
	at := sample.At
	sample.At = 0
	data, _ := json.Marshal(sample) // plain data
	return fmt.Appendf(lines, "%d %s\n", at, data)
}

// Append stores samples for the interval that contains at.
func (s Store) Append(at time.Time, samples []telemetry.Sample) (err error) {
	files := map[string][]byte{}
	for _, sample := range samples {
		sample.At = at.Truncate(telemetry.Interval).Unix()
		path := segmentFile(s.dir(sample.Key, sample.Tenant), at.Truncate(segment), detailSuffix)
		files[path] = appendSample(files[path], sample)
	}
	for path, lines := range files {
		size, appendErr := s.appendFile(path, lines)
		if err = errors.Join(err, appendErr); size == 0 && appendErr == nil {
			err = errors.Join(err, expire(filepath.Dir(path), at)) // the agent may be down for long
		}
	}
	return err
}

// scan passes the samples from one time to another. It skips damaged lines.
func scan(data []byte, from, to int64, use func(*telemetry.Sample)) {
	for line := range bytes.Lines(data) {
		stamp, rest, _ := bytes.Cut(line, []byte(" "))
		at, err := strconv.ParseInt(string(stamp), 10, 64)
		if err != nil || at < from || at >= to {
			continue
		}
		var sample telemetry.Sample
		if json.Unmarshal(rest, &sample) == nil {
			sample.At = at
			use(&sample)
		}
	}
}

// Query answers a coordinator.
func (s Store) Query(now time.Time, q telemetry.Query) (*telemetry.Answer, error) {
	if q.Last > 0 {
		q.To = telemetry.Settled(now).Unix()
		q.From = min(max(q.From, q.To-int64(q.Last.Seconds())), q.To)
	}
	dirs := []string{s.dir(q.Key, q.Tenant)}
	if q.Key == (service.Key{}) {
		var err error
		if dirs, err = s.dirs(); err != nil {
			return nil, err
		}
	}
	totals, points, step := telemetry.Sums{}, telemetry.Sums{}, int64(q.Step.Seconds())
	add := func(sample *telemetry.Sample) {
		if !q.Instances {
			sample.Instance = ""
		}
		totals.Add(0, sample.Series, &sample.Values)
		if step > 0 {
			points.Add(sample.At-(sample.At-q.From)%step, telemetry.Series{Process: sample.Process}, &sample.Values)
		}
	}
	first := time.Unix(max(q.From, now.Add(-telemetry.Retention-segment).Unix()), 0).Truncate(segment)
	for _, dir := range dirs {
		for start := first; start.Unix() < q.To && !start.After(now); start = start.Add(segment) {
			// In this order, because Compact writes the coarse file before it deletes the other.
			data, err := os.ReadFile(segmentFile(dir, start, detailSuffix))
			if errors.Is(err, fs.ErrNotExist) {
				data, err = os.ReadFile(segmentFile(dir, start, coarseSuffix))
			}
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, fmt.Errorf("cannot read metrics: %w", err)
			}
			scan(data, q.From, q.To, add)
		}
	}
	return &telemetry.Answer{From: q.From, To: q.To, Totals: totals.Samples(), Points: points.Samples()}, nil
}

func (s Store) dirs() (dirs []string, err error) {
	entries, err := os.ReadDir(string(s))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		dirs = append(dirs, filepath.Join(string(s), e.Name()))
	}
	return dirs, err
}

// Compact merges the samples that are older than telemetry.Detail, and deletes what has expired. Only the agent calls it.
func (s Store) Compact(now time.Time) error {
	dirs, err := s.dirs()
	for _, dir := range dirs {
		err = errors.Join(err, expire(dir, now))
		entries, _ := os.ReadDir(dir) // expire has reported the error
		for _, e := range entries {
			start, ok := segmentStart(e.Name())
			if ok && strings.HasSuffix(e.Name(), detailSuffix) && now.Sub(start) > telemetry.Detail+segment+time.Minute {
				err = errors.Join(err, compact(dir, start))
			}
		}
		if len(entries) == 0 {
			_ = os.Remove(dir) // fails if a proxy has just written to it
		}
	}
	return err
}

func segmentStart(name string) (time.Time, bool) {
	stamp, _, _ := strings.Cut(name, ".")
	start, err := strconv.ParseInt(stamp, 10, 64)
	return time.Unix(start, 0), err == nil
}

func compact(dir string, start time.Time) error {
	data, err := os.ReadFile(segmentFile(dir, start, detailSuffix))
	if err != nil {
		return err
	}
	sums := telemetry.Sums{}
	scan(data, start.Unix(), start.Add(segment).Unix(), func(sample *telemetry.Sample) {
		sample.Instance = ""
		sums.Add(time.Unix(sample.At, 0).Truncate(telemetry.CoarseInterval).Unix(), sample.Series, &sample.Values)
	})
	var lines []byte
	for _, sample := range sums.Samples() {
		lines = appendSample(lines, sample)
	}
	if err := atomicfile.Write(segmentFile(dir, start, coarseSuffix), lines, 0o600); err != nil {
		return err
	}
	return os.Remove(segmentFile(dir, start, detailSuffix))
}

// expire deletes the segments that are older than the retention, and other files that have not changed within it.
func expire(dir string, now time.Time) error {
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		start, isSegment := segmentStart(e.Name())
		if !isSegment {
			info, err := e.Info()
			if err != nil {
				continue // it was just rotated
			}
			start = info.ModTime()
		}
		if now.Sub(start) > telemetry.Retention+segment {
			if removeErr := os.Remove(filepath.Join(dir, e.Name())); !errors.Is(removeErr, fs.ErrNotExist) {
				err = errors.Join(err, removeErr)
			}
		}
	}
	return err
}
