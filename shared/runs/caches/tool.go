package caches

import (
	"encoding/json"
	"strconv"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/stepenv"
)

// ToolKey returns the key under which a tool's cache is listed and removed.
func ToolKey(tool string) string { return "tool:" + tool }

// ToolPrefix returns how the names of a scope's objects of one kind start, below the tenant's caches.
// Retention reads the trust level from the start of the last element.
func ToolPrefix(id, kind, tool string, s ci.ToolCacheScope) string {
	return "tools/" + id + "/" + kind + "/" + s.Trust + "-" + tool + "-" + strconv.FormatInt(s.Generation, 36) + "-"
}

var toolName = lazyregexp.New(`(?:^|/)tools/([0-9a-f]+)/[a-z]+/([a-z]+)-([a-z]+)-([0-9a-z]+)-[0-9a-f]+$`)

func parseToolObject(name string) (Object, bool) {
	m := toolName.FindStringSubmatch(name)
	if m == nil {
		return Object{}, false
	}
	generation, err := strconv.ParseInt(m[4], 36, 64)
	return Object{ToolScope: m[1], Trust: m[2], Key: ToolKey(m[3]), Generation: generation}, err == nil
}

// ToolContext is what all tool caches of an attempt have in common. The coordinator sends it in JSON, and the
// agent adds the environment. Agents journal it, so its field names are a stored format.
type ToolContext struct {
	Repo Repo
	Host stepenv.Host
	// Conditions must be equal for two attempts to share the result of a test or task.
	Conditions stepenv.Parts
	// Key derives the names of results from their conditions. A step does not get it, so it cannot ask for another step's.
	Key []byte
	// Unshared, if set, is the reason why the attempt neither reads nor stores results.
	Unshared string
}

// DecodeToolContext returns a context that shares no results if data is missing.
func DecodeToolContext(data []byte) (c ToolContext) {
	err := json.Unmarshal(data, &c)
	if err != nil {
		return ToolContext{Unshared: "the coordinator is older than the agent"}
	}
	return c
}

// KeyCoversToolchain reports whether a tool has entries that steps in different environments can share.
func KeyCoversToolchain(tool string) bool { return tool == "go" || tool == "sccache" }
