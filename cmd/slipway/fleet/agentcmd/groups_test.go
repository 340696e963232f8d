package agentcmd

import (
	"testing"

	"github.com/spf13/cobra"
)

func TestSelectorRefusesAmbiguousFlags(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		flags []string
		valid bool
	}{
		"a pool and a zone": {[]string{"--pool", "p", "--zone", "a"}, true},
		"two zones":         {[]string{"--zone", "a", "--zone", "b"}, false},
		"two pools":         {[]string{"--pool", "p", "--pool", "q"}, false},
		"an empty zone":     {[]string{"--pool", "p", "--zone", ""}, false},
	} {
		var s selection
		cmd := &cobra.Command{}
		s.addFlags(cmd)
		err := cmd.ParseFlags(c.flags)
		if err == nil {
			_, err = s.selector(cmd, nil)
		}
		if (err == nil) != c.valid {
			t.Errorf("%s: %v", name, err)
		}
	}
}
