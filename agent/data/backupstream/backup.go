// Package backupstream streams a volume's data to and from the bucket in constant memory. A backup is
// a zstd stream, encrypted with age and cut into numbered parts. The agent reaches each part
// through a presigned link, so its own credentials need no access to any backup.
package backupstream

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/service"
)

// maxWindow bounds the memory that decompression may use.
const maxWindow = 64 << 20

// Stream is one backup or restore. Offer and Progress may be called while it runs.
type Stream struct {
	client        *http.Client
	bytes, stored atomic.Int64
	limit         atomic.Int64
	hungry        chan struct{}

	mu      sync.Mutex
	next    int // the next part to take
	first   int
	links   []string
	offered chan struct{}
}

// NewStream returns a stream that has no links yet.
func NewStream(client *http.Client) *Stream {
	return &Stream{client: client, hungry: make(chan struct{}, 1), offered: make(chan struct{}, 1)}
}

// Offer passes the links of the parts from first on, and the limit of an upload's stored size.
func (s *Stream) Offer(first int, links []string, limit int64) {
	s.limit.Store(limit)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.first, s.links = first, links
	signal(s.offered)
}

// Hungry receives when the stream waits for a link.
func (s *Stream) Hungry() <-chan struct{} { return s.hungry }

// Progress returns what the stream has moved, and the next part whose link it needs.
func (s *Stream) Progress() (p service.TransferProgress, next int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return service.TransferProgress{Bytes: s.bytes.Load(), Stored: s.stored.Load()}, s.next
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// take waits for the link of the next part.
func (s *Stream) take(ctx context.Context) (part int, link string, err error) {
	for {
		s.mu.Lock()
		if i := s.next - s.first; i >= 0 && i < len(s.links) {
			part, link = s.next, s.links[i]
			s.next++
		}
		s.mu.Unlock()
		if link != "" {
			return part, link, nil
		}
		signal(s.hungry)
		select {
		case <-s.offered:
		case <-ctx.Done():
			return 0, "", context.Cause(ctx)
		}
	}
}

// Upload stores what write writes. If write fails, the end of the stream is not written,
// so the parts that exist can never be decrypted as a complete backup.
func (s *Stream) Upload(ctx context.Context, recipient string, write func(io.Writer) error) error {
	to, err := age.ParseX25519Recipient(recipient) //nolint:staticcheck // stored backups and released agents use X25519
	if err != nil {
		return fmt.Errorf("cannot read the backup's key: %w", err)
	}
	parts := newPartWriter(ctx, s)
	defer parts.abort()
	encrypted, err := age.Encrypt(parts, to)
	if err != nil {
		return err
	}
	// Compression runs beside the reader, and its output is encrypted beside both.
	compressed, err := zstd.NewWriter(encrypted, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(2))
	if err != nil {
		return err
	}
	if err = write(s.Count(compressed)); err == nil && s.bytes.Load() == 0 {
		err = errors.New("the dump is empty")
	}
	// A failed upload also makes write fail, with an error that says less.
	for _, step := range []error{parts.failure(), err, compressed.Close()} {
		if step != nil {
			return step
		}
	}
	if err := encrypted.Close(); err != nil {
		return err
	}
	return parts.finish()
}

// Download passes a backup's data to read. Each byte is authenticated before read sees it. Only a nil
// result says that the data was complete, so the caller must discard the work of read after an error.
func (s *Stream) Download(ctx context.Context, identity string, stored int64, read func(io.Reader) error) error {
	key, err := age.ParseX25519Identity(identity)
	if err != nil {
		return errors.New("cannot read the backup's key")
	}
	parts := &partReader{stream: s, fetch: s.fetcher(ctx), left: stored}
	describe := func(err error) error {
		if parts.err != nil {
			return parts.err
		}
		return fmt.Errorf("the backup is damaged: %w", err)
	}
	decrypted, err := age.Decrypt(parts, key)
	if err != nil {
		return describe(err)
	}
	plain, err := zstd.NewReader(decrypted, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(maxWindow))
	if err != nil {
		return describe(err)
	}
	defer plain.Close()
	data := &checkedReader{r: plain, count: &s.bytes}
	if err = read(bufio.NewReaderSize(data, 256<<10)); err == nil {
		_, _ = io.Copy(io.Discard, data) // authenticates the end; data keeps the error
	}
	if data.err != nil {
		return describe(data.err)
	}
	return err
}

// Count adds what is written to w to the stream's progress.
func (s *Stream) Count(w io.Writer) io.Writer { return countingWriter{w, &s.bytes} }

type countingWriter struct {
	w     io.Writer
	count *atomic.Int64
}

func (c countingWriter) Write(p []byte) (int, error) {
	n, err := c.w.Write(p)
	c.count.Add(int64(n))
	return n, err
}

// checkedReader keeps the first error of r, which its own reader may drop or reword.
type checkedReader struct {
	r     io.Reader
	count *atomic.Int64
	err   error
}

func (c *checkedReader) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.r.Read(p)
	c.count.Add(int64(n))
	if err != nil && err != io.EOF { // a wrapped EOF is a truncated stream
		c.err = err
	}
	return n, err
}
