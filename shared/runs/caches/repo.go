package caches

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// MaxLabel limits the size of a label.
const MaxLabel = 4 << 10

// Repo is the repository that a cache belongs to. It is zero for a cache that repositories share.
// Its field names are a stored format.
type Repo struct {
	// ID is what a ci.CacheRemoval names. That of a link survives a rename on the forge.
	ID string `json:",omitempty"`
	// Name is for listings. Where it is missing, the coordinator finds it among the links.
	Name string `json:",omitempty"`
}

// RepoID returns the ID for a ci.LinkKey's Repository. The directory caches of protected runs with a
// member's free text have a second one.
func RepoID(repository string, freeText bool) string {
	sum := sha256.Sum256(fmt.Append(nil, repository, " ", freeText))
	return hex.EncodeToString(sum[:8])
}

// RepoOf returns the repository of a run with a link, or with nil and the URL of its source.
func RepoOf(link *ci.Repo, url string) Repo {
	if link != nil {
		return Repo{ID: RepoID(link.Key().Repository(), false), Name: link.Name}
	}
	if url == "" {
		return Repo{}
	}
	name := ci.CanonicalRepo(url)
	if name == "" {
		name = ci.RedactRepo(url)
	}
	return Repo{ID: RepoID(name, false), Name: name}
}

var repoInScope = lazyregexp.New(`@([0-9a-f]{16})(?:/[^/]*)?$`)

// RepoInScope returns the repository's ID in the scope of a directory cache, as in step/FILE@ID/STEP, or "".
func RepoInScope(scope string) string {
	m := repoInScope.FindStringSubmatch(scope)
	if m == nil {
		return ""
	}
	return m[1]
}

// LabelName returns the object, below the tenant's caches, that names the repository of a scope.
// Each upload to the scope rewrites it, so that retention deletes it last.
func LabelName(trust, scope string) string { return "labels/" + trust + "-" + scope }

// Label returns the content of a label.
func (r Repo) Label() []byte {
	data, _ := json.Marshal(r) // plain data
	return data
}
