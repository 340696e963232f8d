package join

import (
	"encoding/json"
	"fmt"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/pki"
)

// kitFile is how a kit lies on disk: one file, so that a crash never leaves a key
// beside another key's certificate.
type kitFile struct {
	Format int
	Kit    *Kit
}

const kitFormat = 1

// Save keeps the kit in a file of mode 0600 that is replaced in one step.
func (k *Kit) Save(path string) error {
	data, err := json.MarshalIndent(kitFile{kitFormat, k}, "", "  ")
	if err != nil {
		return fmt.Errorf("cannot encode node credentials: %w", err)
	}
	if err := pki.WritePrivate(path, append(data, '\n')); err != nil {
		return fmt.Errorf("cannot save node credentials: %w", err)
	}
	return nil
}

// Load reads what Save wrote. That there is no file is fs.ErrNotExist.
func Load(path string) (*Kit, error) {
	data, err := pki.ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read node credentials: %w", err)
	}
	var f kitFile
	if err := json.Unmarshal(data, &f); err != nil {
		return nil, ci.Errorf(ci.Internal, "cannot read node credentials in %s: %w; join again", path, err)
	}
	if f.Format != kitFormat || f.Kit == nil {
		return nil, ci.Errorf(ci.Unsupported, "the node credentials in %s have format %d, and this version reads %d: use the version that wrote them, or join again", path, f.Format, kitFormat)
	}
	who, err := f.Kit.Bundle.Identity()
	if err != nil {
		return nil, err
	}
	if want := (pki.Identity{Cluster: f.Kit.Cluster, Role: f.Kit.Role, NodeID: f.Kit.NodeID}); who != want {
		return nil, ci.Errorf(ci.Internal, "the node credentials in %s are for %s and their certificate for %s: join again", path, want, who)
	}
	return f.Kit, nil
}
