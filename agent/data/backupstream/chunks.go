package backupstream

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"iter"
	"net/http"
	"sync"

	"filippo.io/age"
	"github.com/klauspost/compress/zstd"
	"golang.org/x/sync/errgroup"
)

// prefetch is how many chunks are downloaded concurrently. A day of WAL has tens of thousands.
const prefetch = 8

var chunkEncoder = sync.OnceValues(func() (*zstd.Encoder, error) {
	return zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(1<<20))
})

// PutChunk stores data as one part that is compressed and encrypted by itself, and returns its stored size.
func (s *Stream) PutChunk(ctx context.Context, recipient string, data []byte) (int, error) {
	to, err := age.ParseX25519Recipient(recipient) //nolint:staticcheck // stored backups and released agents use X25519
	if err != nil {
		return 0, fmt.Errorf("cannot read the backup's key: %w", err)
	}
	encoder, err := chunkEncoder()
	if err != nil {
		return 0, err
	}
	var sealed bytes.Buffer
	encrypted, err := age.Encrypt(&sealed, to)
	if err != nil {
		return 0, err
	}
	_, err = encrypted.Write(encoder.EncodeAll(data, nil))
	if err := errors.Join(err, encrypted.Close()); err != nil {
		return 0, err
	}
	_, link, err := s.take(ctx)
	if err != nil {
		return 0, err
	}
	if int64(sealed.Len()) > s.limit.Load() {
		return 0, errQuota
	}
	return sealed.Len(), s.request(ctx, http.MethodPut, link, new(sealed.Bytes()))
}

// Chunks returns the data of the next parts, which PutChunk has stored.
func (s *Stream) Chunks(ctx context.Context, identity string, count int) iter.Seq2[[]byte, error] {
	return func(yield func([]byte, error) bool) {
		key, err := age.ParseX25519Identity(identity)
		if err != nil {
			yield(nil, errors.New("cannot read the backup's key"))
			return
		}
		decoder, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxMemory(maxWindow))
		if err != nil {
			yield(nil, err)
			return
		}
		defer decoder.Close()
		for left := count; left > 0; left -= prefetch {
			batch, err := s.fetchBatch(ctx, min(left, prefetch))
			if err != nil {
				yield(nil, fmt.Errorf("cannot download a chunk of WAL: %w", err))
				return
			}
			for _, sealed := range batch {
				data, err := openChunk(sealed, key, decoder)
				if err != nil {
					err = fmt.Errorf("the backup's WAL is damaged; restore an earlier time with --at: %w", err)
				}
				s.stored.Add(int64(len(sealed)))
				if !yield(data, err) {
					return
				}
			}
		}
	}
}

func (s *Stream) fetchBatch(ctx context.Context, count int) ([][]byte, error) {
	batch := make([][]byte, count)
	g, ctx := errgroup.WithContext(ctx)
	for i := range batch {
		_, link, err := s.take(ctx)
		g.Go(func() error {
			if err != nil {
				return err
			}
			return s.request(ctx, http.MethodGet, link, &batch[i])
		})
	}
	return batch, g.Wait()
}

func openChunk(sealed []byte, key age.Identity, decoder *zstd.Decoder) ([]byte, error) {
	decrypted, err := age.Decrypt(bytes.NewReader(sealed), key)
	if err != nil {
		return nil, err
	}
	compressed, err := io.ReadAll(decrypted)
	if err != nil {
		return nil, err
	}
	return decoder.DecodeAll(compressed, nil)
}
