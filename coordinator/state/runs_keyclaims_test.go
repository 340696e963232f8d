package state

import (
	"testing"
)

func TestClaimKey(t *testing.T) {
	t.Parallel()
	first := ClaimKey{Key: "k", Digest: "one", Call: "1"}
	repeat := ClaimKey{Key: "k", Digest: "one", Call: "2"}
	release := ClaimKey{Key: "k", Call: "1", Release: true}
	other := ClaimKey{Key: "k", Digest: "two", Call: "3"}
	for name, tt := range map[string]struct {
		ops     []ClaimKey
		refused bool // the last one
	}{
		"repeat":                 {ops: []ClaimKey{first, repeat}},
		"different request":      {ops: []ClaimKey{first, other}, refused: true},
		"other tenant":           {ops: []ClaimKey{first, {Tenant: "t", Key: "k", Digest: "two"}}},
		"other scope":            {ops: []ClaimKey{first, {Scope: "s", Key: "k", Digest: "two"}}},
		"after a release":        {ops: []ClaimKey{first, release, other}},
		"release after a repeat": {ops: []ClaimKey{first, repeat, release, other}, refused: true},
	} {
		var entry Entry
		for _, op := range tt.ops {
			entry.Commands = append(entry.Commands, Command{Actor: user, Op: &op})
		}
		errs := New().Apply(1, entry)
		if (errs[len(errs)-1] != nil) != tt.refused {
			t.Errorf("%s: %v", name, errs)
		}
	}
}
