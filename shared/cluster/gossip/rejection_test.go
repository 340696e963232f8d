package gossip

import (
	"strings"
	"testing"
)

func TestRejectionNamesTheCause(t *testing.T) {
	t.Parallel()
	seed, _ := run(t, config("seed"))
	for want, alter := range map[string]func(*Config){
		"different gossip key": func(c *Config) { c.Key = keyB },
		"another cluster":      func(c *Config) { c.Cluster = "c2" },
		"":                     func(*Config) {},
	} {
		cfg := config("new")
		alter(&cfg)
		g, err := Start(cfg)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = g.joinEach([]string{g.Addr(), seed.Addr()}) // Rejection has the result
		if got := g.Rejection(); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("rejection %q, want %q", got, want)
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	}
}
