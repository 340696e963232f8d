package mirror

import (
	"crypto/sha256"
	"fmt"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The kinds of objects, as the distribution API names them.
const (
	manifests = "manifests"
	blobs     = "blobs"
)

const (
	maxPath          = 1 << 10
	componentPattern = `[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*`
	sha256Pattern    = `sha256:[0-9a-f]{64}`
)

var (
	digestPattern = lazyregexp.New(`^` + sha256Pattern + `$`)
	pathPattern   = lazyregexp.New(`^(` + componentPattern + `(?:/` + componentPattern + `)*)/(manifests|blobs)/(\w[\w.-]{0,127}|` + sha256Pattern + `)$`)
)

// object is a manifest or a blob in one repository.
type object struct {
	Registry   string
	Repository string
	Kind       string
	Version    string // a tag or a digest
}

func (o object) byTag() bool { return !strings.Contains(o.Version, ":") }

// parseObject parses REGISTRY/REPOSITORY/KIND/VERSION.
func parseObject(path string) (object, error) {
	registry, rest := mirrorref.Split(path)
	match := pathPattern.FindStringSubmatch(rest)
	if match == nil || len(path) > maxPath {
		return object{}, ci.Errorf(ci.NotFound, "the mirror serves only manifests and blobs, by tag or SHA-256 digest")
	}
	o := object{Registry: registry, Repository: match[1], Kind: match[2], Version: match[3]}
	if o.Kind == blobs && o.byTag() {
		return object{}, ci.Errorf(ci.NotFound, "a blob has no tag")
	}
	return o, nil
}

func hashed(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:16])
}

func (m *Mirror) originDir(endpoint string) string {
	return m.cfg.Prefix + "data/" + hashed(endpoint) + "/"
}

func (m *Mirror) contentDir(endpoint, digest string) string {
	return m.originDir(endpoint) + strings.TrimPrefix(digest, "sha256:") + "/"
}

func partKey(dir string, part int64) string { return dir + strconv.FormatInt(part, 10) }

func (m *Mirror) proofDir(endpoint, repository string) string {
	return m.cfg.Prefix + "proofs/" + hashed(endpoint+"/"+repository) + "/"
}

func (m *Mirror) proofKey(endpoint string, of object) string {
	return m.proofDir(endpoint, of.Repository) + hashed(of.Kind+"/"+of.Version)
}

func (m *Mirror) errorKey(endpoint string) string { return m.cfg.Prefix + "errors/" + hashed(endpoint) }
