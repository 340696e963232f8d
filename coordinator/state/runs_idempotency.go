package state

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/internal/cluster/historylimit"
	"github.com/slipway-ci/slipway/shared/ci"
)

// keyLife is how long an idempotency key is kept, in cluster time.
const keyLife = 24 * time.Hour

// idleLife is how long a workflow is kept that no run uses, in cluster time.
const idleLife = time.Hour

// maxSweep bounds what one entry sweeps away, so that none takes long. To that comes as
// much as its own commands may have made, or a busy cluster would never be swept.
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

// keyRow remembers what a command with a key did.
type keyRow struct {
	Tenant ci.TenantID
	Key    string
	Op     string
	Object string
	At     ci.ClusterTime
	Said   string `cbor:",omitempty"` // see said
}

// maxKey bounds an idempotency key, in bytes.
const maxKey = 256

// checkKey refuses keys that could not stand in an index.
func checkKey(key string) error {
	if len(key) > maxKey || strings.Contains(key, sep) {
		return ci.FieldErrorf(ci.Invalid, "idempotency_key", "cannot use this idempotency key: it must have at most %d bytes and no zero byte", maxKey)
	}
	return nil
}

// keyed is an op that may come with an idempotency key.
type keyed interface {
	// subject returns the tenant that the key belongs to and the object that
	// View.Key shall answer; ok is false when there is no such thing.
	subject(*tables) (tenant ci.TenantID, object string, ok bool)
}

// said tells a repeat from another command under its key, of which nobody would notice
// that nothing was done. What makes something new has another id in each repeat: there
// the key alone counts, and who asks gets what was made first.
func said(op Op) string {
	switch op.(type) {
	case *CreateRun, *StartUpgrade:
		return ""
	}
	data, err := encMode.Marshal(op)
	if err != nil {
		panic(err) // it has come out of the log
	}
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:8])
}

// endedLife is how long a token is shown after its end, in cluster time.
const endedLife = 24 * time.Hour

// sweep drops what is too old: keys, what is known of runs that left, workflows that nobody uses, tokens that
// ended long ago; and agents that were removed once they hold nothing more.
func (t *tables) sweep(now ci.ClusterTime, commands int) {
	most := maxSweep + 2*commands
	old := firstOf(t.keys.indexes[keysByAge], now, historylimit.Age(keyLife), most)
	for _, s := range old {
		p := split(s)
		t.keys.delete(keyID{ci.TenantID(p[1]), p[2]})
	}
	for _, s := range firstOf(t.away.indexes[awayByAge], now, historylimit.Age(awayLife), most) {
		t.away.delete(ci.RunID(split(s)[1]))
	}
	for _, s := range firstOf(t.workflows.indexes[idleByAge], now, historylimit.Age(idleLife), most) {
		t.workflows.delete(split(s)[1])
	}
	for _, s := range firstOf(t.tokens.indexes[tokensByEnd], now, historylimit.Age(endedLife), most) {
		t.tokens.delete(ci.TokenID(split(s)[1]))
	}
	for _, s := range firstOf(t.joins.indexes[joinsByEnd], now, historylimit.Age(endedLife), most) {
		t.joins.delete(ci.TokenID(split(s)[1]))
	}
	for _, s := range firstOf(t.nodes.indexes[nodesByLeft], now, leftLife, most) {
		t.nodes.delete(split(s)[1])
	}
	t.sweepAgents()
	for _, r := range tableSpecs {
		r.sweepExpired(t, now, most)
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

func firstOf(x index, now ci.ClusterTime, life time.Duration, most int) []string {
	if now < ci.ClusterTime(life) {
		return nil
	}
	limit := sortable(now.Add(-life))
	var out []string
	x.ascend("", func(s string) bool {
		if s[:len(limit)] >= limit || len(out) == most {
			return false
		}
		out = append(out, s)
		return true
	})
	return out
}
