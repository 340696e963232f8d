package toolstore

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"slices"
	"time"

	"github.com/klauspost/compress/zstd"
)

// A pack is one zstd frame for each entry that is not empty, a table with a row for each entry, and
// the signature of the pack's name and the table.
const (
	// packBytes is the uncompressed size at which a pack is complete.
	packBytes    = 8 << 20
	packEntries  = 2048
	rowSize      = len(Key{}) + contentSize + 4 + 4
	maxTableSize = packEntries*rowSize + ed25519.SignatureSize
	packRefSize  = 32
	frameWindow  = 1 << 20
)

// packRef names a pack: its scope (12 bytes), its time (8), the offset of its table (4) and random bytes (8).
type packRef [packRefSize]byte

func newPackRef(id scopeID, table int64) (p packRef) {
	copy(p[:], id[:])
	byteOrder.PutUint64(p[12:], uint64(time.Now().UnixNano()))
	byteOrder.PutUint32(p[20:], uint32(table))
	_, _ = rand.Read(p[24:]) // never fails
	return p
}

func (p packRef) scope() scopeID { return scopeID(p[:]) }
func (p packRef) age() time.Duration {
	return time.Since(time.Unix(0, int64(byteOrder.Uint64(p[12:]))))
}
func (p packRef) table() int64 { return int64(byteOrder.Uint32(p[20:])) }
func (p packRef) name() string { return hex.EncodeToString(p[12:]) }

// newestFirst orders the packs of one scope.
func newestFirst(a, b packRef) int { return bytes.Compare(b[:], a[:]) }

// row locates an entry in a pack.
type row struct {
	key Key
	content
	start, end int64
}

func signedText(p packRef, table []byte) []byte {
	return slices.Concat([]byte("slipway tool cache pack 1"), p[:], table)
}

// decodeTable verifies the end of a pack, and returns its rows in the order of their frames.
func decodeTable(public ed25519.PublicKey, p packRef, data []byte) ([]row, error) {
	size := len(data) - ed25519.SignatureSize
	if size < 0 || size%rowSize != 0 || !ed25519.Verify(public, signedText(p, data[:size]), data[size:]) {
		return nil, errDamaged
	}
	var rows []row
	var previous int64
	for b := range slices.Chunk(data[:size], rowSize) {
		r := row{Key(b), decodeContent(b[len(Key{}):]), int64(byteOrder.Uint32(b[rowSize-8:])), int64(byteOrder.Uint32(b[rowSize-4:]))}
		if r.start < previous || r.end < r.start || r.end > p.table() || r.size < 0 || r.size > MaxEntry {
			return nil, errDamaged
		}
		previous = r.end
		rows = append(rows, r)
	}
	return rows, nil
}

// newEncoder and newDecoder start no goroutine, because their concurrency is 1. Their options are constant and valid.
func newEncoder() any {
	e, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
		zstd.WithWindowSize(frameWindow), zstd.WithEncoderCRC(false))
	return e
}

func newDecoder() any {
	d, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(frameWindow), zstd.WithDecoderLowmem(false))
	return d
}

// writePack writes a pack to f, and returns its rows. It leaves out entries that have been evicted or changed.
func (s *scope) writePack(f *os.File, private ed25519.PrivateKey, rows []row) (p packRef, packed []row, err error) {
	encoder := s.encoders.Get().(*zstd.Encoder)
	defer s.encoders.Put(encoder)
	var table []byte
	var offset int64
	for _, r := range rows {
		r.start = offset
		if r.size > 0 {
			encoder.Reset(f)
			unreadable := s.copyContent(encoder, r.key, r.content)
			closeErr := encoder.Close()
			offset, err = f.Seek(0, io.SeekCurrent)
			if closeErr != nil || err != nil {
				return p, nil, errors.Join(closeErr, err)
			}
			if unreadable != nil {
				continue
			}
		}
		table = r.appendTo(append(table, r.key[:]...))
		table = byteOrder.AppendUint32(table, uint32(r.start))
		table = byteOrder.AppendUint32(table, uint32(offset))
		packed = append(packed, r)
	}
	p = newPackRef(s.id, offset)
	_, err = f.Write(append(table, ed25519.Sign(private, signedText(p, table))...))
	return p, packed, err
}

// unpack stores entries from a part of a pack that starts with the first row's frame.
func (s *scope) unpack(p packRef, rows []row, body io.Reader) error {
	decoder := s.decoders.Get().(*zstd.Decoder)
	defer s.decoders.Put(decoder)
	offset := rows[0].start
	for _, r := range rows {
		_, err := io.CopyN(io.Discard, body, r.start-offset)
		if err != nil {
			return err
		}
		frame := &io.LimitedReader{R: body, N: r.end - r.start}
		err = decoder.Reset(frame)
		if err != nil {
			return err
		}
		_, err = s.writeContent(r.key, decoder, r.size, func(got content) error {
			if got.digest != r.digest {
				return errDamaged
			}
			return nil
		})
		if err == nil {
			err = s.writeRecord(r.key, record{r.content, p})
		}
		if err != nil {
			return err
		}
		offset = r.end - frame.N
	}
	return nil
}
