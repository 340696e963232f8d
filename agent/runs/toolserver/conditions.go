package toolserver

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/agent/runs/toolstore"
	"github.com/slipway-ci/slipway/shared/runs/caches"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// conditions are those of the results that one connection reads and writes.
type conditions struct {
	key      []byte
	unshared string
	// digests has a keyed digest of each part, so that it can be stored.
	digests stepenv.Parts
	encoded []byte // digests in JSON
}

// newConditions combines an attempt's conditions with those that its step has observed. The step can add to
// its conditions, but cannot claim those of another step. Only the parts whose descriptions have the prefix count.
func newConditions(attempt *caches.ToolContext, observed stepenv.Parts, prefix string) *conditions {
	c := &conditions{key: attempt.Key, unshared: attempt.Unshared, digests: stepenv.Parts{}}
	for _, name := range namesOf(attempt.Conditions, observed) {
		if strings.HasPrefix(name, prefix) {
			values, _ := json.Marshal([]string{name, attempt.Conditions[name], observed[name]}) // plain data
			digest := c.sum(values)
			c.digests[name] = hex.EncodeToString(digest[:16])
		}
	}
	c.encoded, _ = json.Marshal(c.digests) // plain data, with sorted keys
	return c
}

func namesOf(a, b stepenv.Parts) []string {
	names := slices.AppendSeq(slices.Collect(maps.Keys(a)), maps.Keys(b))
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *conditions) sum(data ...[]byte) toolstore.Key {
	mac := hmac.New(sha256.New, c.key)
	for _, d := range data {
		mac.Write(d)
	}
	return toolstore.Key(mac.Sum(nil))
}

// resultKey returns the entry that has the result for a tool's key under these conditions.
func (c *conditions) resultKey(key toolstore.Key) toolstore.Key {
	return c.sum([]byte("result"), key[:], c.encoded)
}

// originKey returns the entry that has the conditions of the latest result for a tool's key. It only explains misses.
func (c *conditions) originKey(key toolstore.Key) toolstore.Key {
	return c.sum([]byte("origin"), key[:])
}

func isSecret(name string) bool { return strings.HasPrefix(name, stepenv.SecretPrefix) }

// mayHaveSecrets is also true if the attempt shares no results, because its conditions may be incomplete.
func (c *conditions) mayHaveSecrets() bool {
	return c.unshared != "" || slices.ContainsFunc(namesOf(c.digests, nil), isSecret)
}

// differences describes how stored digests differ from these, or returns "". It does not name a secret that the step lacks.
func (c *conditions) differences(stored stepenv.Parts) string {
	var found []string
	for _, name := range namesOf(c.digests, stored) {
		switch {
		case c.digests[name] == stored[name]:
		case isSecret(name) && c.digests[name] == "":
			found = append(found, "it may hold a secret that this step lacks")
		case isSecret(name) && stored[name] == "":
			found = append(found, "it was produced without "+name)
		default:
			found = append(found, name+" differs")
		}
	}
	return strings.Join(slices.Compact(found), ", ")
}
