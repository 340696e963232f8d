package bootstrap

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestTokenFileIsMendedNotTrusted(t *testing.T) {
	t.Parallel()
	c := Starter{TokenFile: filepath.Join(t.TempDir(), "token")}
	first, lost, err := c.firstSecret()
	if err != nil {
		t.Fatal(err)
	}
	if err := writeToken(c.TokenFile, first); err != nil {
		t.Fatal(err)
	}
	st, err := os.Stat(c.TokenFile)
	if err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("mode: %v, %v", st, err)
	}
	if second, again, err := c.firstSecret(); err != nil || second != first || !lost || again {
		t.Errorf("second: %q, lost %v then %v, %v", second, lost, again, err)
	}
	if err := os.WriteFile(c.TokenFile, []byte("\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.firstSecret(); ci.KindOf(err) != ci.Invalid {
		t.Errorf("empty file: %v", err)
	}
}
