package gossip

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/memberlist"
)

// keyring makes the keys that a node begins with.
func (c Config) keyring() (*memberlist.Keyring, error) {
	var others [][]byte
	if len(c.Other) > 0 {
		others = append(others, c.Other)
	}
	return memberlist.NewKeyring(others, c.Key)
}

// UseKeys sends with key from now on, and understands other, too, if there is one.
// Who has neither of them is not heard any more.
func (g *Gossip) UseKeys(key, other []byte) error {
	err := g.ring.AddKey(key)
	if err == nil && len(other) > 0 {
		err = g.ring.AddKey(other)
	}
	if err == nil {
		err = g.ring.UseKey(key)
	}
	for _, old := range g.ring.GetKeys() {
		if err == nil && !bytes.Equal(old, key) && !bytes.Equal(old, other) {
			err = g.ring.RemoveKey(old)
		}
	}
	if err != nil {
		return fmt.Errorf("cannot change the key of the gossip: %w", err)
	}
	return nil
}
