// Package snapshotfile reads the beginning of a snapshot of the cluster state. It is apart from the state
// machine, which writes snapshots, because client builds do not contain that.
package snapshotfile

import (
	"errors"
	"fmt"
	"io"

	"github.com/fxamacker/cbor/v2"
	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/ci"
)

// A snapshot begins with Magic and one byte with its Version.
const (
	Magic   = "slipway-state"
	Version = 1
)

var errHeader = errors.New("cannot read snapshot: its header is invalid")

// Open checks the header, and returns the stream of rows.
func Open(r io.Reader) (*zstd.Decoder, error) {
	head := make([]byte, len(Magic)+1)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, fmt.Errorf("cannot read snapshot: %w", err)
	}
	if string(head[:len(Magic)]) != Magic {
		return nil, errHeader
	}
	if v := head[len(Magic)]; v != Version {
		return nil, ci.Errorf(ci.Unsupported, "cannot read snapshot: it has version %d, and this binary supports %d: start the slipway that wrote it, or a later one", v, Version)
	}
	// With low memory, the decoder moves its entire window after every few blocks.
	z, err := zstd.NewReader(r, zstd.WithDecoderConcurrency(1), zstd.WithDecoderLowmem(false))
	if err != nil {
		return nil, fmt.Errorf("cannot read snapshot: %w", err)
	}
	return z, nil
}

// Identity identifies the history that a snapshot belongs to. A cluster that is created again from the same secret has
// the same ID, but another seed until a snapshot is restored into it.
type Identity struct {
	ID   string
	Seed []byte
}

// Cluster returns the identity of a snapshot's cluster, or the zero value if r does not begin like a snapshot. It reads
// only the first rows, and accepts those of later levels.
func Cluster(r io.Reader) (Identity, error) {
	z, err := Open(r)
	tooShort := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if tooShort || errors.Is(err, errHeader) {
		return Identity{}, nil
	}
	if err != nil {
		return Identity{}, err
	}
	defer z.Close()
	dec := cbor.NewDecoder(z)
	var it struct {
		Table string
		Row   cbor.RawMessage
	}
	for it.Table != "meta" {
		err = dec.Decode(&it)
		if err != nil {
			return Identity{}, fmt.Errorf("cannot read snapshot: %w", err)
		}
	}
	var row struct{ Cluster Identity }
	err = cbor.Unmarshal(it.Row, &row)
	if err != nil {
		return Identity{}, fmt.Errorf("cannot read snapshot: %w", err)
	}
	return row.Cluster, nil
}
