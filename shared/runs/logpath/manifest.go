package logpath

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// MaxArtifacts is the maximum number of files that one attempt keeps.
	MaxArtifacts = 100_000
	// MaxManifest is the maximum size of a manifest in bytes.
	MaxManifest = 48 << 20
	// AllArtifacts is the path of the one entry that stands for a list that is too long
	// for a report. Its size is the total, and its checksum is the list's ArtifactDigest.
	AllArtifacts = "."

	// A report must fit into one entry of the replicated log.
	maxListed      = 1000
	maxListedBytes = 112 << 10
)

// Manifest is artifacts.json: everything that an attempt kept. The agent writes it after the
// files. Attempts of older agents have none.
type Manifest struct {
	Files []ManifestFile `json:"files"`
	Links []ManifestLink `json:"links,omitempty"`
	// Unmatched has the patterns that should have matched a file, and did not. No step gets such artifacts as an input.
	Unmatched []string `json:"unmatched,omitempty"`
}

// CheckComplete returns a ci.Invalid error if the artifacts of a step cannot serve as an input.
func (m *Manifest) CheckComplete(step string) error {
	if len(m.Unmatched) == 0 {
		return nil
	}
	return ci.Errorf(ci.Invalid, "the artifact pattern %q of step %s matched no file", m.Unmatched[0], step)
}

// ManifestFile is one artifact.
type ManifestFile struct {
	Path   string      `json:"path"` // below artifacts/
	Size   int64       `json:"size"`
	SHA256 string      `json:"sha256"`
	Mode   fs.FileMode `json:"mode"`             // permission bits
	Source string      `json:"source,omitempty"` // path in the workspace, if it is not Path
	// Expires is when the file may be deleted, in whole seconds. Zero means never.
	Expires time.Time `json:"expires,omitzero"`
	// Masked says that the file is a report in which the agent has masked the step's secrets.
	Masked bool `json:"masked,omitempty"`
}

// ManifestLink is a symbolic link between kept files. Both paths are relative to the workspace.
type ManifestLink struct {
	Path   string `json:"path"`
	Target string `json:"target"`
}

// Manifest returns the key of the manifest of the attempt's artifacts.
func (p Path) Manifest() string { return p.Key("artifacts.json") }

// Artifacts returns the complete list of files.
func (m *Manifest) Artifacts() []ci.Artifact {
	list := make([]ci.Artifact, len(m.Files))
	for i, f := range m.Files {
		list[i] = ci.Artifact{Path: f.Path, Size: f.Size, SHA256: f.SHA256}
	}
	return list
}

// ReadManifest decodes a manifest and verifies it against the ArtifactDigest of what the
// attempt reported. A failed read is ci.Unavailable.
func ReadManifest(r io.Reader, digest string) (*Manifest, error) {
	m, err := DecodeManifest(r)
	if err != nil {
		return nil, err
	}
	if ArtifactDigest(m.Artifacts()) != digest {
		return nil, ci.Errorf(ci.Internal, "the artifact manifest does not match what the step reported")
	}
	return m, nil
}

// DecodeManifest is ReadManifest without the verification.
func DecodeManifest(r io.Reader) (*Manifest, error) {
	data, err := io.ReadAll(io.LimitReader(r, MaxManifest))
	if err != nil {
		return nil, ci.Errorf(ci.Unavailable, "cannot read the artifact manifest: %w", err)
	}
	var m Manifest
	if err := json.Unmarshal(data, &m); err != nil {
		return nil, ci.Errorf(ci.Internal, "the artifact manifest is damaged: %w", err)
	}
	return &m, nil
}

// Summarized reports whether list stands for a longer one, which only the manifest has.
func Summarized(list []ci.Artifact) bool { return len(list) == 1 && list[0].Path == AllArtifacts }

// ArtifactDigest returns a checksum of a list, which is the same for its summary.
func ArtifactDigest(list []ci.Artifact) string {
	if Summarized(list) {
		return list[0].SHA256
	}
	sum := sha256.New()
	for _, a := range list {
		_, _ = fmt.Fprintf(sum, "%s\x00%d\x00%s\n", a.Path, a.Size, a.SHA256) // never fails
	}
	return hex.EncodeToString(sum.Sum(nil))
}

// Reportable returns list if a report can carry it beside extra bytes, else its summary.
func Reportable(list []ci.Artifact, extra int) []ci.Artifact {
	all := ci.Artifact{Path: AllArtifacts}
	for _, a := range list {
		extra += len(a.Path)
		all.Size += a.Size
	}
	if len(list) <= 1 || len(list) <= maxListed && extra <= maxListedBytes {
		return list
	}
	all.SHA256 = ArtifactDigest(list)
	return []ci.Artifact{all}
}
