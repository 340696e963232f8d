package toolstore

import (
	"context"
	"encoding/hex"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// TrimInterval is how often an agent calls Trim.
	TrimInterval = useResolution
	// maxIdle is how long a host keeps an unused entry.
	maxIdle = 7 * 24 * time.Hour
	// maxScopeBytes is the size to which a scope on a host is trimmed.
	maxScopeBytes = 20 << 30
)

// Trim deletes leftovers, and the least recently used entries beyond the limits.
func (h Host) Trim(ctx context.Context, now time.Time) error {
	var errs []error
	for _, c := range h.Copies() {
		switch {
		case ctx.Err() != nil:
			return nil
		case !c.InUse && now.Sub(c.Used) > maxIdle:
			errs = append(errs, h.Evict(c.ID))
		default:
			trimEntries(filepath.Join(h.Dir, c.ID, entriesDir), now, maxScopeBytes)
		}
	}
	return errors.Join(errs...)
}

// trimEntries reads the directory twice instead of sorting it, so its memory is constant.
func trimEntries(dir string, now time.Time, limit int64) {
	const expired = int(maxIdle / useResolution)
	ageOf := func(path string, stat *unix.Stat_t) int {
		key, digest, isContent := strings.Cut(filepath.Base(path), ".")
		r, used, ok := readRecord(filepath.Join(dir, key))
		replaced := isContent && digest != hex.EncodeToString(r.digest[:])
		switch {
		case ok && !replaced:
			return min(max(int(now.Sub(used)/useResolution), 0), expired)
		case now.Sub(time.Unix(stat.Ctim.Unix())) < useResolution:
			return 0 // its record may follow
		default:
			return expired
		}
	}
	var bytesByAge [expired + 1]int64
	eachFile(dir, func(path string, stat *unix.Stat_t) { bytesByAge[ageOf(path, stat)] += stat.Blocks * 512 })
	oldest := 0 // the age of which only a part fits
	for oldest < expired-1 && bytesByAge[oldest] <= limit {
		limit -= bytesByAge[oldest]
		oldest++
	}
	eachFile(dir, func(path string, stat *unix.Stat_t) {
		age := ageOf(path, stat)
		if age == oldest {
			limit -= stat.Blocks * 512
		}
		if age < oldest || (age == oldest && limit >= 0) {
			return
		}
		r, _, isRecord := readRecord(path)
		if isRecord {
			_ = os.Remove(path + "." + hex.EncodeToString(r.digest[:]))
		}
		_ = os.Remove(path) // the next trim tries again
	})
}

// eachFile visits the files of a directory that it can read.
func eachFile(dir string, visit func(path string, stat *unix.Stat_t)) {
	d, err := os.Open(dir)
	if err != nil {
		return
	}
	defer d.Close()
	for {
		names, err := d.Readdirnames(1024)
		if err != nil {
			return
		}
		for _, name := range names {
			var stat unix.Stat_t
			err = unix.Fstatat(int(d.Fd()), name, &stat, unix.AT_SYMLINK_NOFOLLOW)
			if err == nil {
				visit(filepath.Join(dir, name), &stat)
			}
		}
	}
}
