package agent

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestCacheKeysFollowContent(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(dir+"/deps", 0o755), os.Mkdir(dir+"/.git", 0o755), os.Symlink("deps/lock", dir+"/linked")); err != nil {
		t.Fatal(err)
	}
	said := ""
	key := func(globs, file, text string) string {
		token := "{{hash:" + globs + "}}"
		err := os.WriteFile(dir+"/"+file, []byte(text), 0o644)
		spec, failed := resolveKeys(t.Context(), ci.CacheSpec{Key: token, Restore: []string{token}}, dir, func(line string) { said += line })
		if err != nil || failed != nil || spec.Restore[0] != spec.Key {
			t.Fatalf("%s: %+v, %v, %v", globs, spec, err, failed)
		}
		return spec.Key
	}
	for _, globs := range []string{"linked", "deps", "deps/", "./deps/lock", ".", "**"} {
		if key(globs, "deps/lock", "old") == key(globs, "deps/lock", "new") {
			t.Errorf("hash(%s) ignores the content", globs)
		}
	}
	for globs, file := range map[string]string{"**": ".git/index", "deps,!deps/other": "deps/other"} {
		if key(globs, file, "old") != key(globs, file, "new") {
			t.Errorf("hash(%s) depends on %s", globs, file)
		}
	}
	if said != "" {
		t.Errorf("needless warnings: %s", said)
	}
	if key("misspelt", "x", ""); !strings.Contains(said, "misspelt matches no file") {
		t.Errorf("a pattern without a match gives %q", said)
	}
}
