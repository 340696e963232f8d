// Package auditlog defines the export format of the audit log, signs its checkpoints and
// verifies exports. docs/reference/audit.md#format specifies the format.
package auditlog

import (
	"bytes"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const format = "slipway-audit/1"

// Checkpoint is a signed statement that the chain had a hash at a sequence number.
type Checkpoint struct {
	Cluster string    `json:"cluster"`
	Seq     uint64    `json:"seq"`
	Hash    string    `json:"hash"`
	At      time.Time `json:"at"`
	// Head says that the log ended there. Otherwise an export could be cut at any checkpoint.
	Head      bool   `json:"head"`
	Signature string `json:"signature"`
}

func (c Checkpoint) message() []byte {
	return fmt.Appendf(nil, "%s\n%s\n%d\n%s\n%s\n%t\n", format, c.Cluster, c.Seq, c.Hash, c.At.UTC().Format(time.RFC3339Nano), c.Head)
}

func (c Checkpoint) signedBy(key ed25519.PublicKey) bool {
	signature, err := hex.DecodeString(c.Signature)
	return err == nil && ed25519.Verify(key, c.message(), signature)
}

// SignedBy reports whether the checkpoint's signature is by a public key in the form of Signer.PublicKey.
func (c Checkpoint) SignedBy(publicKey string) bool {
	key, err := ParseKey(publicKey)
	return err == nil && c.signedBy(key)
}

// Signer signs the checkpoints of a cluster.
type Signer struct {
	cluster string
	key     ed25519.PrivateKey
}

// SignerWithKey returns a signer with an Ed25519 private key in the form of RFC 8032.
func SignerWithKey(cluster string, key [ed25519.SeedSize]byte) Signer {
	return Signer{cluster, ed25519.NewKeyFromSeed(key[:])}
}

// NewSigner derives the key from the cluster's seed, which every snapshot contains. A cluster
// that a release created uses it until its first rotation.
func NewSigner(cluster string, seed []byte) Signer {
	mac := hmac.New(sha256.New, seed)
	mac.Write([]byte("signing key of the audit log\n")) // no other use of the seed begins so
	return Signer{cluster, ed25519.NewKeyFromSeed(mac.Sum(nil))}
}

// PublicKey returns the key in the form that ParseKey reads.
func (s Signer) PublicKey() string { return hex.EncodeToString(s.key[ed25519.SeedSize:]) }

// ParseKey reads a public key.
func ParseKey(text string) (ed25519.PublicKey, error) {
	key, err := hex.DecodeString(strings.TrimSpace(text))
	if err != nil || len(key) != ed25519.PublicKeySize {
		return nil, ci.Errorf(ci.Invalid, "the key must be the 64 hexadecimal digits that `slipway audit key` prints")
	}
	return key, nil
}

func (s Signer) sign(link ci.AuditLink, at time.Time, head bool) Checkpoint {
	c := Checkpoint{Cluster: s.cluster, Seq: link.Seq, Hash: link.Hash, At: at.UTC(), Head: head}
	c.Signature = hex.EncodeToString(ed25519.Sign(s.key, c.message()))
	return c
}

// Checkpoint signs the chain up to an entry, which must come from the replicated state.
func (s Signer) Checkpoint(e *ci.AuditEntry) *Checkpoint {
	c := s.sign(ci.AuditLink{Seq: e.Seq, Hash: e.Hash}, e.At, false)
	return &c
}

// Header returns the first line of an export that ends with head.
func (s Signer) Header(head ci.AuditLink, now time.Time) string {
	return encode(header{Format: format, PublicKey: s.PublicKey(), Checkpoint: s.sign(head, now, true)})
}

type header struct {
	Format     string     `json:"format"`
	PublicKey  string     `json:"public_key"`
	Checkpoint Checkpoint `json:"checkpoint"`
}

type checkpointLine struct {
	Checkpoint *Checkpoint `json:"checkpoint"`
}

// entryLine has the fields of ci.AuditEntry in the order of its ChainHash.
type entryLine struct {
	Seq    uint64      `json:"seq"`
	Prev   string      `json:"prev,omitempty"`
	Index  uint64      `json:"index"`
	At     time.Time   `json:"at"`
	Actor  string      `json:"actor"`
	Action string      `json:"action"`
	Tenant ci.TenantID `json:"tenant,omitempty"`
	Run    ci.RunID    `json:"run,omitempty"`
	Step   string      `json:"step,omitempty"`
	SHA    string      `json:"sha,omitempty"`
	Reason string      `json:"reason,omitempty"`
	Before string      `json:"before,omitempty"`
	After  string      `json:"after,omitempty"`
	Hash   string      `json:"hash"`
}

// EntryLine returns the line of an entry.
func EntryLine(e *ci.AuditEntry) string {
	return encode(entryLine{
		Seq: e.Seq, Prev: e.Prev, Index: e.Index, At: e.At.UTC(), Actor: e.Actor.String(), Action: e.Action, Tenant: e.Tenant,
		Run: e.Run, Step: e.Step, SHA: e.SHA, Reason: e.Reason, Before: e.Before, After: e.After, Hash: e.Hash,
	})
}

func (l *entryLine) entry() *ci.AuditEntry {
	kind, name, _ := strings.Cut(l.Actor, ":")
	return &ci.AuditEntry{
		Seq: l.Seq, Prev: l.Prev, Index: l.Index, At: l.At, Actor: ci.Actor{Kind: ci.ActorKind(kind), Name: name}, Action: l.Action, Tenant: l.Tenant,
		Run: l.Run, Step: l.Step, SHA: l.SHA, Reason: l.Reason, Before: l.Before, After: l.After, Hash: l.Hash,
	}
}

// CheckpointLine returns the line that follows the checkpoint's entry.
func CheckpointLine(c *Checkpoint) string { return encode(checkpointLine{c}) }

// encode returns a line without its newline. Only a time outside the years 0 to 9999 fails to
// encode. That gives an empty line, which Verify reports as a missing entry.
func encode(v any) string {
	var line bytes.Buffer
	enc := json.NewEncoder(&line)
	enc.SetEscapeHTML(false)
	_ = enc.Encode(v)
	return strings.TrimSuffix(line.String(), "\n")
}
