package pki

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestSecretSurvivesItsFile(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new", "cluster.secret")
	if _, err := OpenSecret(path); !errors.Is(err, fs.ErrNotExist) {
		t.Fatalf("a missing file gives %v, not fs.ErrNotExist", err)
	}
	made, err := CreateSecret(path)
	if err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("the file has mode %v (%v), not 0600", info.Mode(), err)
	}
	read, err := OpenSecret(path)
	if err != nil {
		t.Fatal(err)
	}
	if read.Authority.Cluster() != made.Authority.Cluster() || !bytes.Equal(read.GossipKey, made.GossipKey) || len(read.GossipKey) != 32 {
		t.Fatalf("read cluster %s, made cluster %s, or another gossip key", read.Authority.Cluster(), made.Authority.Cluster())
	}
	mine, err := made.Authority.Derive("x")
	if err != nil {
		t.Fatal(err)
	}
	if theirs, err := read.Authority.Derive("x"); err != nil || !bytes.Equal(mine, theirs) || len(mine) != 32 {
		t.Errorf("derived %x and %x, %v", mine, theirs, err)
	}
	if other, err := read.Authority.Derive("y"); err != nil || bytes.Equal(mine, other) {
		t.Errorf("two labels give one secret, %v", err)
	}
	// Two holders of the secret issue certificates that trust each other.
	a, err := made.Authority.Issue(RoleCoordinator, "a", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	b, err := read.Authority.Issue(RoleCoordinator, "b", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(a.Roots, b.Roots) {
		t.Error("the certificates have different roots")
	}
}

func TestSecretIsNeverOverwritten(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.secret")
	if _, err := CreateSecret(path); err != nil {
		t.Fatal(err)
	}
	before, _ := os.ReadFile(path)
	if _, err := CreateSecret(path); ci.KindOf(err) != ci.Conflict {
		t.Fatalf("made again: %v", err)
	}
	if after, _ := os.ReadFile(path); !bytes.Equal(before, after) {
		t.Error("the file has changed")
	}
}

func TestSecretRefusesWhatIsNone(t *testing.T) {
	path := filepath.Join(t.TempDir(), "cluster.secret")
	s, err := CreateSecret(path)
	if err != nil {
		t.Fatal(err)
	}
	whole, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	pair, gossip, _ := bytes.Cut(whole, []byte("-----BEGIN "+blockGossip))
	gossip = append([]byte("-----BEGIN "+blockGossip), gossip...)
	node, err := s.Authority.Issue(RoleAgent, "a", nil, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range map[string]struct {
		data []byte
		want string
	}{
		"empty":            {nil, "missing"},
		"no gossip key":    {pair, "gossip key is missing"},
		"no authority":     {gossip, "missing"},
		"two gossip keys":  {append(bytes.Clone(whole), gossip...), "exactly one gossip key"},
		"a node's own":     {append(bytes.Clone(node.Pair), gossip...), "certificate authority"},
		"two authorities'": {append(bytes.Clone(whole), pair...), "exactly one private key"},
	} {
		t.Run(name, func(t *testing.T) {
			if err := os.WriteFile(path, c.data, 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := OpenSecret(path)
			if ci.KindOf(err) != ci.Invalid || !strings.Contains(err.Error(), c.want) || !strings.Contains(err.Error(), path) {
				t.Errorf("got %v, want %q", err, c.want)
			}
		})
	}
	if err := os.WriteFile(path, whole, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(path, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := OpenSecret(path); err == nil || !strings.Contains(err.Error(), "chmod 600") {
		t.Errorf("a file that others can read gives %v", err)
	}
}
