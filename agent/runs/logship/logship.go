// Package logship uploads an attempt's log, artifacts and status to the bucket, and downloads its
// inputs. Data stays on the agent's disk until it is uploaded, so a store outage only delays it, as
// long as logs fit their quota.
//
// # How a log reaches the bucket
//
//  1. The step's init writes the output to a file (package stepinit). The runtime reads
//     it, and the supervisor masks secrets and calls Log.Room and Log.Write.
//  2. Log batches the records as NDJSON and appends them to its own spool on disk
//     (spool.go). Each batch ends in a trailer with the runtime's cursor. Live readers
//     are served from this spool by Shipper.Tail.
//  3. Log.Run compresses batches into numbered chunks and uploads them in order, with
//     retries (ship.go). It lists them in a local file (shipped.go), deletes the spool
//     segments that they cover, and periodically uploads an index of the chunks.
//  4. Log.Finish waits for the last chunk and the final index, and returns the manifest
//     that the agent reports to the coordinator.
//
// After a restart, Shipper.Open truncates the spool to its last trailer. Reading resumes at
// Log.Cursor, and uploading after the last chunk in the bucket (resume.go).
//
// A log that exceeds its disk quota blocks its writer while uploads make progress
// (backpressure.go). If the store is unavailable, or the log passes half of its size limit, new
// records go to a ring buffer that keeps the newest and is replayed into the spool later
// (overflow.go).
package logship

import (
	"context"
	"io"
	"log/slog"
	"sync"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/agent/runs/inputcopies"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// Bucket is what a Shipper needs of the object store.
type Bucket interface {
	Put(ctx context.Context, key string, r io.Reader, size int64, opt objectstore.PutOptions) (etag string, err error)
	Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error)
	List(ctx context.Context, prefix, after string) ([]objectstore.Object, error)
}

// Config configures a Shipper.
type Config struct {
	Bucket Bucket
	Log    *slog.Logger
	// MaxLog limits the text of one log, in bytes. A longer log keeps its first and last MaxLog/2
	// bytes, with a message at the gap. The default is 1 GiB.
	MaxLog int64
	// Quota limits the disk space of all logs that await upload, in bytes. A log that overflows it
	// keeps only its newest records. The default is 8 GiB.
	Quota int64
	// Uploads limits concurrent chunk uploads. That bounds memory, because each holds its
	// compressed chunk. The default is 4.
	Uploads int
	// Relieve is called when the disk is full, and tries to free some space. It may be nil.
	Relieve func() bool
	// Copies has the artifacts that this host need not download. It may be nil.
	Copies *inputcopies.Host
}

// Shipper opens the logs of attempts and uploads what belongs to them. It is
// safe for concurrent use.
type Shipper struct {
	bucket      Bucket
	log         *slog.Logger
	maxLog      int64
	quota       *quota
	relieve     func() bool
	copies      *inputcopies.Host
	slots       chan struct{} // semaphore for chunk uploads
	files       chan struct{} // semaphore for artifacts; separate because they can take hours
	compressors sync.Pool

	health         storeHealth
	failureTimeout time.Duration // defaultFailureTimeout, except in tests

	mu   sync.Mutex
	logs map[ci.AttemptID]*Log
}

// maxFiles limits concurrent uploads of large artifacts. Each uses up to 32 MiB of memory.
const maxFiles = 2

// New returns a Shipper without logs.
func New(cfg Config) *Shipper {
	if cfg.MaxLog <= 0 {
		cfg.MaxLog = 1 << 30
	}
	if cfg.Quota <= 0 {
		cfg.Quota = 8 << 30
	}
	if cfg.Uploads <= 0 {
		cfg.Uploads = 4
	}
	if cfg.Relieve == nil {
		cfg.Relieve = func() bool { return false }
	}
	s := &Shipper{
		bucket: cfg.Bucket, log: cfg.Log, maxLog: cfg.MaxLog, quota: newQuota(cfg.Quota), relieve: cfg.Relieve,
		failureTimeout: defaultFailureTimeout, copies: cfg.Copies,
		slots: make(chan struct{}, cfg.Uploads), files: make(chan struct{}, maxFiles), logs: map[ci.AttemptID]*Log{},
	}
	s.compressors.New = func() any {
		// One worker and a small window keep memory flat with several busy logs, and no goroutine
		// of the library outlives a chunk.
		z, err := zstd.NewWriter(nil, zstd.WithEncoderConcurrency(1), zstd.WithLowerEncoderMem(true),
			zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithWindowSize(512<<10))
		if err != nil {
			panic("zstd refuses fixed options: " + err.Error())
		}
		return &compressor{Encoder: z}
	}
	return s
}

// Open opens an attempt's log in dir, which it creates if necessary. An existing log resumes after
// its last complete batch. The caller must call Log.Run, and then Log.Close.
func (s *Shipper) Open(attempt ci.AttemptID, dir string, path logpath.Path) (*Log, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[attempt] != nil {
		return nil, ci.Errorf(ci.Conflict, "cannot open the log of attempt %s: it is already open", attempt)
	}
	l, err := openLog(s, dir, path)
	if err != nil {
		return nil, err
	}
	l.attempt = attempt
	s.logs[attempt] = l
	return l, nil
}

// Tail returns up to limit records of an attempt's log, starting at record number from. A negative
// from counts back from the end. It waits up to wait for the first record. next is the number to
// request next, and end reports that the log is complete and fully read.
//
// The error is ci.NotFound if the log or the requested records are only in the bucket. If later
// records are still on disk, next is the first of them.
func (s *Shipper) Tail(ctx context.Context, attempt ci.AttemptID, from int64, limit int, wait time.Duration) (records []logpath.Record, next int64, end bool, err error) {
	s.mu.Lock()
	l := s.logs[attempt]
	s.mu.Unlock()
	if l == nil {
		return nil, from, false, ci.Errorf(ci.NotFound, "this agent has no log of attempt %s: read it from the bucket", attempt)
	}
	return l.tail(ctx, from, limit, wait)
}

func (s *Shipper) forget(l *Log) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.logs[l.attempt] == l {
		delete(s.logs, l.attempt)
	}
}
