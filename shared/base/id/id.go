// Package id makes new identifiers and secrets.
package id

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"strings"
	"sync"
	"time"

	"github.com/oklog/ulid/v2"
)

// Length is the length of an identifier in bytes.
const Length = ulid.EncodedSize

var source = struct {
	sync.Mutex
	entropy *ulid.MonotonicEntropy
	last    uint64 // milliseconds
}{entropy: ulid.Monotonic(rand.Reader, 0)}

// New returns a lower-case ULID. Within a process every identifier sorts after
// the ones made before it, also when the wall clock steps back.
func New() string {
	source.Lock()
	defer source.Unlock()
	now := ulid.Timestamp(time.Now())
	if now < source.last {
		// The clock is behind, possibly for days. Some callers order by the time alone.
		now = source.last + 1
	}
	u, err := ulid.New(now, source.entropy)
	if err != nil {
		// The random part of this millisecond is used up: take the next one.
		now++
		u = ulid.MustNew(now, source.entropy)
	}
	source.last = now
	return strings.ToLower(u.String())
}

// Follow makes every later identifier of this process sort after one that another process has created, whose clock may
// have been ahead. It ignores text that is no identifier.
func Follow(s string) {
	if !Valid(s) {
		return
	}
	source.Lock()
	defer source.Unlock()
	source.last = max(source.last, ulid.Timestamp(Time(s))+1)
}

// Valid reports whether s is a lower-case ULID as New makes them.
func Valid(s string) bool {
	if len(s) != Length || strings.ToLower(s) != s {
		return false
	}
	_, err := ulid.ParseStrict(strings.ToUpper(s))
	return err == nil
}

// timeLen is how many characters of an identifier tell when it was made.
const timeLen = 10

// Moment returns what identifiers begin with that were made at t. It sorts before
// all of them.
func Moment(t time.Time) string {
	var u ulid.ULID
	if err := u.SetTime(ulid.Timestamp(t)); err != nil {
		return "" // before 1970
	}
	return strings.ToLower(u.String()[:timeLen])
}

// Time returns when an identifier was made, to the millisecond, and the zero time
// for what is none.
func Time(s string) time.Time {
	if len(s) < timeLen {
		return time.Time{}
	}
	u, err := ulid.ParseStrict(strings.ToUpper(s[:timeLen]) + strings.Repeat("0", Length-timeLen))
	if err != nil {
		return time.Time{}
	}
	return u.Timestamp().UTC()
}

// Hash returns what is kept of a secret that was drawn: its hex sha256. It is not
// for what people choose.
func Hash(secret string) string {
	sum := sha256.Sum256([]byte(secret))
	return hex.EncodeToString(sum[:])
}

// Secret returns n random bytes as unpadded base64url. It is for tokens: at
// least 16 bytes, 32 where it lives long.
func Secret(n int) string {
	b := make([]byte, n)
	_, _ = rand.Read(b) // never fails: crypto/rand ends the process instead
	return base64.RawURLEncoding.EncodeToString(b)
}
