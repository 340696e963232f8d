package ci

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strconv"
	"time"
)

// AuditLink is the end of the audit log's hash chain. The zero value is the empty chain.
type AuditLink struct {
	Seq  uint64
	Hash string
}

// Append makes e the next entry of the chain and returns the new end.
func (l AuditLink) Append(e *AuditEntry) AuditLink {
	e.Seq, e.Prev = l.Seq+1, l.Hash
	e.Hash = e.ChainHash()
	return AuditLink{e.Seq, e.Hash}
}

// ChainHash computes the value of Hash. Stored hashes depend on this encoding, so a new field
// can only be appended to the list. Empty fields are left out to keep old hashes valid.
func (e *AuditEntry) ChainHash() string {
	sum := sha256.New()
	for _, field := range [][2]string{
		{"seq", strconv.FormatUint(e.Seq, 10)},
		{"prev", e.Prev},
		{"index", strconv.FormatUint(e.Index, 10)},
		{"at", e.At.UTC().Format(time.RFC3339Nano)},
		{"actor", e.Actor.String()},
		{"action", e.Action},
		{"tenant", string(e.Tenant)},
		{"run", string(e.Run)},
		{"step", e.Step},
		{"sha", e.SHA},
		{"reason", e.Reason},
		{"before", e.Before},
		{"after", e.After},
	} {
		if name, value := field[0], field[1]; value != "" {
			_, _ = fmt.Fprintf(sum, "%s %d %s\n", name, len(value), value) // never fails
		}
	}
	return hex.EncodeToString(sum.Sum(nil))
}
