package logpath

import (
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	// expiryDir lies below a tenant's runs, at the depth of an attempt's keys, because the
	// bucket policies of agents allow writes only there. No run ID starts with an underscore.
	expiryDir = "_expiry/artifacts/"
	// expiryTime makes the order of keys the order of times.
	expiryTime = "20060102T150405Z"
)

// Expiry is a parsed expiry marker: an empty object that tells the leader when to read an
// attempt's manifest and delete the files that have expired.
type Expiry struct {
	At      time.Time
	Run     ci.RunID
	Attempt Path
}

// ExpiryMarkers returns the prefix of the keys of a tenant's expiry markers, earliest first.
func ExpiryMarkers(root string, t ci.TenantID) string { return Runs(root, t) + expiryDir }

// ExpiryMarker returns the key of the marker for the attempt's artifacts that expire at a
// time. Its name is TIME.RUN.STEP.NUMBER-FENCE.
func (p Path) ExpiryMarker(at time.Time) string {
	parts := strings.Split(p.prefix, "/")
	runs := max(len(parts)-3, 0)
	return strings.Join(parts[:runs], "/") + "/" + expiryDir + at.UTC().Format(expiryTime) + "." + strings.Join(parts[runs:], ".")
}

// ParseExpiry parses the key of a tenant's marker. The attempt is always one of that tenant.
func ParseExpiry(root string, t ci.TenantID, key string) (Expiry, bool) {
	name, ok := strings.CutPrefix(key, ExpiryMarkers(root, t))
	parts := strings.Split(name, ".")
	if !ok || len(parts) < 4 || strings.Contains(name, "/") {
		return Expiry{}, false
	}
	last := len(parts) - 1
	run, attempt := parts[1], parts[1]+"/"+strings.Join(parts[2:last], ".")+"/"+parts[last]
	at, err := time.Parse(expiryTime, parts[0])
	if err != nil || !fs.ValidPath(attempt) {
		return Expiry{}, false
	}
	bucket, _ := split(root)
	return Expiry{At: at, Run: ci.RunID(run), Attempt: Path{bucket, Runs(root, t) + attempt}}, true
}

// Expired reports whether the file has an expiry time and that time has come.
func (f *ManifestFile) Expired(now time.Time) bool {
	return !f.Expires.IsZero() && !now.Before(f.Expires)
}

// Expiries returns the distinct times at which files expire, in order.
func (m *Manifest) Expiries() (times []time.Time) {
	for i := range m.Files {
		if at := m.Files[i].Expires; !at.IsZero() && !slices.ContainsFunc(times, at.Equal) {
			times = append(times, at)
		}
	}
	slices.SortFunc(times, time.Time.Compare)
	return times
}
