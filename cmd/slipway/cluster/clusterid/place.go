package clusterid

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	machineIDFile = "/etc/machine-id"
	// placeFile is in the data directory, and has the Place at which that directory has last served.
	placeFile = "place"
)

// Place is where a coordinator finds its data directory. Everything else that names the cluster is on that disk, so
// without cluster_id only a change of place shows that the disk may be another cluster's.
type Place struct {
	// Host is the machine's ID. A container has none, and its host name changes when it is recreated, so the
	// coordinator's public URL stands in.
	Host    string
	DataDir string // absolute
}

// Here returns the place of a data directory on this host.
func Here(dataDir, publicURL string) (Place, error) {
	dir, err := filepath.Abs(dataDir)
	if err != nil {
		return Place{}, err
	}
	machine, _ := os.ReadFile(machineIDFile) // it is optional
	host := strings.TrimSpace(string(machine))
	if host == "" {
		host = publicURL
	}
	return Place{Host: host, DataDir: dir}, nil
}

// text has a hash of the host, because a machine's ID is confidential.
func (p Place) text() string {
	return fmt.Sprintf("%x %s\n", sha256.Sum256([]byte("slipway "+p.Host)), p.DataDir)
}

// Moved reports whether the data directory has last served at another place. One that is new, or that an earlier
// release wrote, has not.
func (p Place) Moved() (bool, error) {
	last, err := os.ReadFile(filepath.Join(p.DataDir, placeFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, fmt.Errorf("cannot read where the data directory has last served: %w", err)
	}
	return string(last) != p.text(), nil
}

// Save records that the data directory serves at this place.
func (p Place) Save() error {
	return atomicfile.Write(filepath.Join(p.DataDir, placeFile), []byte(p.text()), 0o600)
}

// CheckMoved returns ci.Conflict unless a data directory that has moved is of the only cluster in the configured
// bucket. found is the cluster of its secret.
func (p Place) CheckMoved(found string, inBucket []string) error {
	others := slices.DeleteFunc(slices.Clone(inBucket), func(cluster string) bool { return cluster == found })
	if len(others) == 0 {
		return nil
	}
	return ci.FieldErrorf(ci.Conflict, "cluster_id",
		"%s holds cluster %s and has come from another host or path, but the bucket also has cluster %s: "+
			"mount this coordinator's own data volume, or set cluster_id to %[2]s if that is its cluster",
		p.DataDir, found, strings.Join(others, ", "))
}
