package cache

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"path/filepath"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

// scopeOf names the steps that share a cache within its tenant. Installed packages and build directories hold
// machine code, so their scope includes the platform, and with it the names of their volumes, versions and archives.
// A workspace follows its run to any platform.
func scopeOf(req Request, spec ci.CacheSpec) string {
	partition := req.Partition
	if req.Platform != "" && spec.OwnCopy() && !isWorkspace(spec) {
		partition = cmp.Or(partition, ci.TrustMember.String()) + " " + req.Platform
	}
	if partition != "" {
		req.Partition = ""
		req.Platform = ""
		return strconv.Quote(partition) + "/" + scopeOf(req, spec)
	}
	switch spec.Scope {
	case "tenant":
		return "tenant"
	case ci.WorkspaceCacheScope:
		return spec.Scope + "/" + req.Workflow
	case "step":
		return "step/" + req.Workflow + "/" + req.Step
	default:
		return "workflow/" + req.Workflow
	}
}

// dir returns the directory of a cache's volume. Its name is an HMAC, so that no name that a tenant can
// choose leads to another's.
func (m *Manager) dir(req Request, spec ci.CacheSpec) string { return m.dirWith(req, spec, "") }

func (m *Manager) dirWith(req Request, spec ci.CacheSpec, suffix string) string {
	scope := scopeOf(req, spec)
	mac := hmac.New(sha256.New, req.Seed)
	for _, part := range []string{string(req.Tenant), scope, spec.Key} {
		fmt.Fprintf(mac, "%d:%s", len(part), part)
	}
	generation := generationOf(req, scope, spec.Key)
	if generation != 0 {
		fmt.Fprintf(mac, "generation %d", generation)
	}
	fmt.Fprint(mac, suffix)
	return filepath.Join(m.cfg.Dir, hex.EncodeToString(mac.Sum(nil))[:40])
}
