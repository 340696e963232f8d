package logpath

import (
	"crypto/sha256"
	"encoding"
	"encoding/hex"
	"hash"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

// Chunk says which part of a log one chunk object holds. Lines are records and
// so what a log's cursor counts; bytes are the text that Record.AppendText
// gives, system records left out.
type Chunk struct {
	N     int       `json:"n"`    // number in the object's name
	Line  int64     `json:"line"` // records before this chunk
	Lines int64     `json:"lines"`
	Byte  int64     `json:"byte"` // text bytes before this chunk
	Bytes int64     `json:"bytes"`
	Time  time.Time `json:"time"` // of the first record
}

// Index is log/index.json. Until it is Complete more chunks may follow. A log that was
// written in one chunk, or none, need not have one: it would say what the status says, and
// most logs are as short.
type Index struct {
	Chunks    []Chunk `json:"chunks"`
	Lines     int64   `json:"lines"`
	Bytes     int64   `json:"bytes"`
	SHA256    string  `json:"sha256,omitempty"` // of the whole text, once complete
	Complete  bool    `json:"complete"`
	Truncated bool    `json:"truncated,omitempty"`
}

// Find returns the place in Chunks of the chunk that holds record line, or
// len(Chunks) when none does yet.
func (x *Index) Find(line int64) int {
	lo, hi := 0, len(x.Chunks)
	for lo < hi {
		mid := (lo + hi) / 2
		if c := x.Chunks[mid]; line >= c.Line+c.Lines {
			lo = mid + 1
		} else {
			hi = mid
		}
	}
	return lo
}

// Sum counts a log and hashes its text as it grows: what its manifest says.
type Sum struct {
	Lines, Bytes int64
	hash         hash.Hash
	text         []byte // not hashed yet: to hash many lines at once takes less than each by itself
}

const hashAtOnce = 8 << 10

// Add counts a record. Text of the stream system is neither counted nor hashed.
func (s *Sum) Add(r Record) {
	s.Lines++
	if r.Stream == System {
		return
	}
	before := len(s.text)
	s.text = r.AppendText(s.text)
	s.Bytes += int64(len(s.text) - before)
	if len(s.text) >= hashAtOnce {
		s.settle()
	}
}

// settle hashes what is not yet.
func (s *Sum) settle() {
	if len(s.text) == 0 {
		return
	}
	if s.hash == nil {
		s.hash = sha256.New()
	}
	_, _ = s.hash.Write(s.text) // a hash never fails
	s.text = s.text[:0]
}

// State returns the hash so far in a form that ResumeSum goes on from.
func (s *Sum) State() []byte {
	s.settle()
	m, ok := s.hash.(encoding.BinaryMarshaler)
	if !ok {
		return nil // nothing was hashed yet
	}
	state, err := m.MarshalBinary()
	if err != nil {
		panic("cannot save the sha256 state: " + err.Error())
	}
	return state
}

// ResumeSum returns the sum that had these counts and this state.
func ResumeSum(lines, text int64, state []byte) (Sum, error) {
	s := Sum{Lines: lines, Bytes: text}
	if len(state) == 0 {
		return s, nil
	}
	s.hash = sha256.New()
	if err := s.hash.(encoding.BinaryUnmarshaler).UnmarshalBinary(state); err != nil {
		return Sum{}, ci.Errorf(ci.Invalid, "cannot resume the hash of a log: %w", err)
	}
	return s, nil
}

// SHA256 returns the hex hash of the text so far.
func (s *Sum) SHA256() string {
	s.settle()
	if s.hash == nil {
		empty := sha256.Sum256(nil)
		return hex.EncodeToString(empty[:])
	}
	return hex.EncodeToString(s.hash.Sum(nil))
}

// Manifest returns the sum in the form that reports carry.
func (s *Sum) Manifest(chunks int, truncated bool) ci.LogManifest {
	return ci.LogManifest{Lines: s.Lines, Bytes: s.Bytes, Chunks: chunks, SHA256: s.SHA256(), Truncated: truncated}
}
