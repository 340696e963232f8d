package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// keyLife is how long an idempotency key is kept, in cluster time.
const keyLife = 24 * time.Hour

// idleLife is how long an unused workflow is kept, in cluster time.
const idleLife = time.Hour

// maxSweep limits the expired rows that one entry deletes from a table, which keeps Apply fast. sweep adds an
// allowance per command, or a busy cluster would create rows faster than it deletes them.
const maxSweep = 100

type keyID struct {
	Tenant ci.TenantID
	Key    string
}

func (k keyID) less(o keyID) bool {
	if k.Tenant != o.Tenant {
		return k.Tenant < o.Tenant
	}
	return k.Key < o.Key
}

// keyRow records a successful command under its idempotency key.
type keyRow struct {
	Tenant ci.TenantID
	Key    string
	Op     string
	Object string
	At     ci.ClusterTime
	Said   string `cbor:",omitempty"` // the request's fingerprint
	// Retried has the IDs of the steps that a retry opened, joined by sep.
	Retried string `json:",omitempty"`
	// Request is set for a run that an API call has created.
	Request *KeyedRequest `json:",omitempty"`
}

// maxKey bounds an idempotency key, in bytes.
const maxKey = 256

// checkKey refuses keys that are not safe in an index.
func checkKey(key string) error {
	if len(key) > maxKey || strings.Contains(key, sep) {
		return ci.FieldErrorf(ci.Invalid, "idempotency_key", "cannot use this idempotency key: it must have at most %d bytes and no zero byte", maxKey)
	}
	return nil
}

// keyed is implemented by ops that honor Command.Key.
type keyed interface {
	// subject returns the tenant that scopes the key, and the object ID for View.Key. If the object does not exist,
	// ok is false and the op is applied without the key.
	subject(*tables) (tenant ci.TenantID, object string, ok bool)
}

// fingerprint returns a short hash of op. It distinguishes a retry from a different request with the same key, which
// would otherwise be dropped silently. It is empty for ops that carry a new ID on every try: the API compares
// their requests instead, through CreateRun.Request or ClaimKey.
func fingerprint(op Op) string {
	switch op.(type) {
	case *CreateRun, *StartUpgrade:
		return ""
	}
	data, err := encMode.Marshal(op)
	if err != nil {
		panic(err) // an op from the log always encodes
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

// expiredTokenLife is how long an expired token stays listed, in cluster time.
const expiredTokenLife = 24 * time.Hour

// sweep runs after every entry and deletes expired rows: idempotency keys, awayRows, unused workflows, long-expired
// tokens, departed nodes, removed agents without attempts, and those of each tableSpec.sweep. commands is the number
// of commands in the entry; see maxSweep.
func (t *tables) sweep(now ci.ClusterTime, commands int) {
	maxRows := maxSweep + 2*commands
	old := expiredKeys(t.keys.indexes[keysByAge], now, historylimit.Age(keyLife), maxRows)
	for _, s := range old {
		p := split(s)
		t.keys.delete(keyID{ci.TenantID(p[1]), p[2]})
	}
	for _, s := range expiredKeys(t.away.indexes[awayByAge], now, historylimit.Age(awayLife), maxRows) {
		t.away.delete(ci.RunID(split(s)[1]))
	}
	for _, s := range expiredKeys(t.workflows.indexes[idleByAge], now, historylimit.Age(idleLife), maxRows) {
		t.workflows.delete(split(s)[1])
	}
	for _, s := range expiredKeys(t.tokens.indexes[tokensByEnd], now, historylimit.Age(expiredTokenLife), maxRows) {
		t.tokens.delete(ci.TokenID(split(s)[1]))
	}
	for _, s := range expiredKeys(t.joins.indexes[joinsByEnd], now, historylimit.Age(expiredTokenLife), maxRows) {
		t.joins.delete(ci.TokenID(split(s)[1]))
	}
	for _, s := range expiredKeys(t.nodes.indexes[nodesByLeft], now, leftLife, maxRows) {
		t.nodes.delete(split(s)[1])
	}
	t.sweepAgents()
	for _, r := range tableSpecs {
		r.sweepExpired(t, now, maxRows)
	}
}

func (t *tables) sweepAgents() {
	var empty []ci.AgentID
	t.agents.indexes[agentsGone].ascend("", func(s string) bool {
		if id := ci.AgentID(s); len((&View{t: *t}).AttemptsOf(id)) == 0 {
			empty = append(empty, id)
		}
		return len(empty) < maxSweep
	})
	for _, id := range empty {
		t.agents.delete(id)
		t.forgetLoad(id)
	}
}

// expiredKeys returns up to maxRows keys that are older than life, from an index whose keys begin with a sortable time.
func expiredKeys(x index, now ci.ClusterTime, life time.Duration, maxRows int) []string {
	if now < ci.ClusterTime(life) {
		return nil
	}
	limit := sortable(now.Add(-life))
	var out []string
	x.ascend("", func(s string) bool {
		if s[:len(limit)] >= limit || len(out) == maxRows {
			return false
		}
		out = append(out, s)
		return true
	})
	return out
}
