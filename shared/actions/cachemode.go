package actions

import (
	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/shared/ci"
)

// CacheAccess is what a cache-mode allows.
type CacheAccess struct{ Restore, Save bool }

var cacheModes = map[string]CacheAccess{
	"read": {Restore: true}, "write": {Restore: true, Save: true}, "write-only": {Save: true}, "none": {},
}

// CacheAccessOf returns what a job with a mode may do. A job without one may do both.
func CacheAccessOf(mode string) CacheAccess {
	if mode == "" {
		mode = "write"
	}
	return cacheModes[mode]
}

func (c *compiler) cacheMode(n *yaml.Node) string {
	mode := c.text(n, "cache-mode")
	_, known := cacheModes[mode]
	if n != nil && !known {
		c.Errorf(n, codeValue, "write read, write, write-only or none", "unknown cache-mode %q", brief(mode))
	}
	return mode
}

// cacheModeOf returns the mode of the last job, or "" if none sets one. A reusable workflow can only reduce its caller's.
func cacheModeOf(jobs []*ci.ActionsJob) string {
	allowed := CacheAccessOf("")
	isSet := false
	for _, job := range jobs {
		own := CacheAccessOf(job.CacheMode)
		allowed = CacheAccess{Restore: allowed.Restore && own.Restore, Save: allowed.Save && own.Save}
		isSet = isSet || job.CacheMode != ""
	}
	for mode, access := range cacheModes {
		if isSet && access == allowed {
			return mode
		}
	}
	return ""
}
