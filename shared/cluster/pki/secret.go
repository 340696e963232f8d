package pki

import (
	"encoding/pem"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	blockGossip = "SLIPWAY GOSSIP KEY"
	gossipBytes = 32 // AES-256

	revisionHeader = "Revision"
)

// Secret is what every coordinator of a cluster holds and nobody else: who has
// it can issue certificates of any role.
type Secret struct {
	Authority *Authority
	GossipKey []byte // 32 bytes
	Revision  uint64 // grows whenever one of them is replaced
}

// CreateSecret makes the secret of a new cluster and keeps it in the file, which
// must not exist: a cluster's secret that is lost is lost with the cluster.
func CreateSecret(path string) (*Secret, error) {
	switch _, err := os.Lstat(path); {
	case err == nil:
		return nil, ci.Errorf(ci.Conflict, "cannot create a cluster secret: %s already exists; use it, or name another file", path)
	case !errors.Is(err, fs.ErrNotExist):
		return nil, fmt.Errorf("cannot create a cluster secret: %w", err)
	}
	a, err := newAuthority()
	if err != nil {
		return nil, err
	}
	s := &Secret{Authority: a, GossipKey: NewGossipKey()}
	return s, s.Save(path)
}

// OpenSecret reads the cluster secret in the file. The error is fs.ErrNotExist
// where there is none; a file that others can read is refused.
func OpenSecret(path string) (*Secret, error) {
	data, err := ReadPrivate(path)
	if err != nil {
		return nil, fmt.Errorf("cannot load the cluster secret: %w", err)
	}
	s, err := ParseSecret(data)
	if err != nil {
		return nil, ci.Errorf(ci.Invalid, "cannot load the cluster secret %s: %w", path, err)
	}
	return s, nil
}

// ParseSecret reads what Encode wrote.
func ParseSecret(data []byte) (*Secret, error) {
	a, err := parseAuthority(data)
	if err != nil {
		return nil, err
	}
	s := &Secret{Authority: a}
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != blockGossip {
			continue
		}
		if s.GossipKey != nil || len(block.Bytes) != gossipBytes {
			return nil, fmt.Errorf("want exactly one gossip key, of %d bytes", gossipBytes)
		}
		s.GossipKey = block.Bytes
		if text, ok := block.Headers[revisionHeader]; ok {
			if s.Revision, err = strconv.ParseUint(text, 10, 64); err != nil {
				return nil, fmt.Errorf("cannot read the revision of the keys: %w", err)
			}
		}
	}
	if s.GossipKey == nil {
		return nil, errors.New("the gossip key is missing")
	}
	return s, nil
}

// Encode returns the secret as PEM blocks: key and certificate of the authority,
// and the gossip key.
func (s *Secret) Encode() ([]byte, error) {
	authority, err := s.Authority.encode()
	if err != nil {
		return nil, err
	}
	gossip := &pem.Block{Type: blockGossip, Bytes: s.GossipKey}
	if s.Revision > 0 {
		gossip.Headers = map[string]string{revisionHeader: strconv.FormatUint(s.Revision, 10)}
	}
	return append(authority, pem.EncodeToMemory(gossip)...), nil
}

// Save keeps the secret in a file of mode 0600, replaced in one step.
func (s *Secret) Save(path string) error {
	data, err := s.Encode()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("cannot create the directory of the cluster secret: %w", err)
	}
	if err := WritePrivate(path, data); err != nil {
		return fmt.Errorf("cannot save the cluster secret: %w", err)
	}
	return nil
}
