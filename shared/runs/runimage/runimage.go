// Package runimage has what agents and coordinators share to pass images between the steps of a run.
// agent/builds/imagemover/DESIGN.md has the rules.
package runimage

import (
	"slices"
	"strings"

	"github.com/distribution/reference"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// MaxResults is the number of names that a step can pass on. It keeps a report within a Raft entry.
	MaxResults = 128
	// maxName allows for the longest repository with its tag or digest.
	maxName = 400
	maxID   = 80
)

// TransferHeader replaces ci.HeaderRegistryAttempt in a request for the transfers of a run, whose ID it holds.
const TransferHeader = "Slipway-Registry-Transfer"

// TransferDir begins the repositories of transfers, below the tenant.
const TransferDir = "slipway-transfers/"

// TransferRepository returns the repository of a run's transfers, below the tenant.
func TransferRepository(run ci.RunID) string { return TransferDir + strings.ToLower(string(run)) }

// Name gives all spellings of a tag one form. It returns "" for an ID, a digest or an invalid name.
func Name(text string) string {
	named, err := reference.ParseNormalizedNamed(text)
	if err != nil || strings.Contains(text, "@") || strings.HasPrefix(text, "sha256:") {
		return ""
	}
	return reference.FamiliarString(reference.TagNameOnly(named))
}

// Repository returns a Name without its tag.
func Repository(name string) string { return name[:max(strings.LastIndexByte(name, ':'), 0)] }

// IsCanonical reports whether a reference has the form NAME:TAG@DIGEST.
func IsCanonical(ref string) bool {
	name, _, hasDigest := strings.Cut(ref, "@")
	return hasDigest && strings.Contains(name[strings.LastIndexByte(name, '/')+1:], ":")
}

// FullName spells a Name as BuildKit does, such as docker.io/library/alpine:3.
func FullName(name string) string {
	named, err := reference.ParseNormalizedNamed(name)
	if err != nil {
		return name
	}
	return named.String()
}

// Digest returns that of REPOSITORY@DIGEST.
func Digest(pinned string) string { return pinned[strings.LastIndexByte(pinned, '@')+1:] }

// WithinLimits returns results as the state may store them. A result without a name stands for those that it has dropped,
// and is Lost if the run has made one of them.
func WithinLimits(results []ci.ImageResult) []ci.ImageResult {
	if len(results) > MaxResults {
		dropped := ci.ImageResult{Lost: slices.ContainsFunc(results[MaxResults:], Made)}
		results = append(results[:MaxResults:MaxResults], dropped)
	}
	results = slices.Clone(results)
	for i := range results {
		r := &results[i]
		r.Name = ci.Cut(r.Name, maxName)
		r.ID = ci.Cut(r.ID, maxID)
		r.Pulled = ci.Cut(r.Pulled, maxName)
		r.Pushed = ci.Cut(r.Pushed, maxName)
		r.PushedBefore = ci.Cut(r.PushedBefore, maxName)
		r.Platforms = ci.Cut(r.Platforms, maxName)
	}
	return results
}
