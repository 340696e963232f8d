package agentd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

func TestSaveNetworkFillsOnlyMissingKeys(t *testing.T) {
	for _, c := range []struct{ name, file, kept, proxy, noProxy string }{
		{"comments only", "# mine", "# mine", "http://new:1", "n"},
		{"block", "slots: 3 # mine\n", "slots: 3 # mine", "http://new:1", "n"},
		{"flow", "{ slots: 3 }", "slots: 3", "http://new:1", "n"},
		{"own proxy", "network: { proxy: 'old:1', no_proxy: 'a, b' }", "old:1", "old:1", "a,b"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			path := filepath.Join(dir, agentFile)
			err := os.WriteFile(path, []byte(c.file), 0o644)
			if err == nil {
				_, err = saveNetwork(dir, hostnet.Detected{Proxy: "http://new:1", NoProxy: hostnet.Hosts{"n"}, CA: []byte("ca")})
			}
			if err != nil {
				t.Fatal(err)
			}
			s, err := Load("", dir, nil)
			if err != nil {
				t.Fatal(err)
			}
			ca, _ := os.ReadFile(s.Network.CAFile)
			if s.Network.Proxy != c.proxy || s.Network.NoProxy.String() != c.noProxy || string(ca) != "ca" {
				t.Errorf("%+v", s.Network)
			}
			text, _ := os.ReadFile(path)
			info, _ := os.Stat(path)
			if !strings.Contains(string(text), c.kept) || info.Mode().Perm() != 0o600 {
				t.Errorf("mode %s:\n%s", info.Mode(), text)
			}
		})
	}
}
