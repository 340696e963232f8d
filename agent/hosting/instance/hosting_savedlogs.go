package instance

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"io"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/klauspost/compress/gzip"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	// The output of a removed instance is kept for logLife, within these sizes on disk.
	logLife                       = 7 * 24 * time.Hour
	serviceLogBytes, hostLogBytes = 128 << 20, 1 << 30
	// minLogBytes is what a file counts at least, which bounds their number.
	minLogBytes       = 8 << 10
	logExpiryInterval = 5 * time.Minute
	logSuffix         = ".jsonl.gz"
)

// logArchive keeps the masked output of removed instances: a directory for each service, with a file of
// JSON lines for each instance. A file's modification time is not before its last line.
// Older agents wrote one JSON array to SERVICE-INSTANCE.json, which is read until it expires.
type logArchive struct{ dir string }

// savedLog is the file of one instance.
type savedLog struct {
	path     string
	instance service.InstanceID
	size     int64
	ended    time.Time
}

// logName includes the tenant, because a removed service's name can pass to another tenant.
func logName(key service.Key, tenant ci.TenantID) string {
	return shortHash(key.String() + " " + string(tenant))
}

// save stores the lines that read emits, if there are any.
func (a logArchive) save(of *service.Assignment, read func(emit func(service.LogLine) error) error) error {
	if err := os.MkdirAll(a.dir, 0o700); err != nil {
		return err
	}
	// The service gets its directory only with its first line, because each sandbox would leave an empty one.
	name := logName(of.Key, of.Tenant)
	staged := filepath.Join(a.dir, url.PathEscape(string(of.ID))+logSuffix)
	path := filepath.Join(a.dir, name, filepath.Base(staged))
	var last time.Time
	empty := errors.New("no output")
	err := atomicfile.WriteFunc(staged, 0o600, func(file io.Writer) error {
		packed := gzip.NewWriter(file)
		lines := json.NewEncoder(packed)
		err := read(func(l service.LogLine) error {
			last = later(last, l.At)
			return lines.Encode(l)
		})
		if err == nil && last.IsZero() {
			err = empty
		}
		return errors.Join(err, packed.Close())
	})
	if errors.Is(err, empty) {
		return nil
	} else if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := os.Rename(staged, path); err != nil {
		return err
	}
	trim(a.list(name), serviceLogBytes)
	return os.Chtimes(path, time.Time{}, later(last, time.Now()))
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

// list returns the files of a service, newest first.
func (a logArchive) list(name string) []savedLog {
	logs := append(filesIn(filepath.Join(a.dir, name), "", logSuffix), filesIn(a.dir, name+"-", ".json")...)
	slices.SortFunc(logs, func(a, b savedLog) int { return b.ended.Compare(a.ended) })
	return logs
}

// of returns the files of a service's instances whose IDs have a suffix, newest first.
func (a logArchive) of(key service.Key, tenant ci.TenantID, suffix string) []savedLog {
	return slices.DeleteFunc(a.list(logName(key, tenant)), func(l savedLog) bool { return !strings.HasSuffix(string(l.instance), suffix) })
}

func filesIn(dir, prefix, suffix string) (logs []savedLog) {
	entries, _ := os.ReadDir(dir)
	for _, e := range entries {
		if !strings.HasPrefix(e.Name(), prefix) || !strings.HasSuffix(e.Name(), suffix) {
			continue
		}
		id, _ := url.PathUnescape(strings.TrimSuffix(strings.TrimPrefix(e.Name(), prefix), suffix)) // save has escaped it
		if info, err := e.Info(); err == nil {
			logs = append(logs, savedLog{filepath.Join(dir, e.Name()), service.InstanceID(id), max(info.Size(), minLogBytes), info.ModTime()})
		}
	}
	return logs
}

// trim deletes the oldest of a service's files beyond a total size, and returns the size of the rest.
func trim(logs []savedLog, limit int64) (total int64) {
	for i, l := range logs {
		if total+l.size > limit {
			for _, old := range logs[i:] {
				_ = os.Remove(old.path) // the next pass tries again
			}
			break
		}
		total += l.size
	}
	return total
}

// expire deletes old files. Beyond the host's limit it takes from the services that hold the most.
func (a logArchive) expire(now time.Time, limit int64) {
	fresh := func(logs []savedLog) []savedLog {
		return slices.DeleteFunc(logs, func(l savedLog) bool { return now.Sub(l.ended) > logLife && os.Remove(l.path) == nil })
	}
	fresh(filesIn(a.dir, "", ".json"))
	fresh(filesIn(a.dir, "", logSuffix)) // left by an interrupted save
	type held struct {
		logs []savedLog
		size int64
	}
	var services []held
	entries, _ := os.ReadDir(a.dir)
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		if logs := fresh(a.list(e.Name())); len(logs) > 0 {
			services = append(services, held{logs, trim(logs, serviceLogBytes)})
		} else if info, err := e.Info(); err == nil && now.Sub(info.ModTime()) > time.Hour { // save may have just created it
			_ = os.RemoveAll(filepath.Join(a.dir, e.Name()))
		}
	}
	slices.SortFunc(services, func(a, b held) int { return int(a.size - b.size) })
	for i, s := range services {
		limit -= trim(s.logs, limit/int64(len(services)-i))
	}
}

// read emits the file's lines.
func (l *savedLog) read(ctx context.Context, emit func(service.LogLine) error) error {
	file, err := os.Open(l.path)
	if err != nil {
		return err
	}
	defer file.Close()
	var lines *json.Decoder
	if strings.HasSuffix(l.path, logSuffix) {
		packed, err := gzip.NewReader(bufio.NewReader(file))
		if err != nil {
			return err
		}
		lines = json.NewDecoder(packed)
	} else {
		lines = json.NewDecoder(file)
		if _, err := lines.Token(); err != nil { // the array's bracket
			return err
		}
	}
	for lines.More() {
		var line service.LogLine
		if err := errors.Join(ctx.Err(), lines.Decode(&line)); err != nil {
			return err
		}
		if err := emit(line); err != nil {
			return err
		}
	}
	return nil
}
