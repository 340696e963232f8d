package spec

import (
	"fmt"
	"strings"
	"testing"
)

func TestPathsOfOneKeyStaySeparate(t *testing.T) {
	t.Parallel()
	names := strings.NewReplacer(pathPrefix("lib"), "LIB/", pathPrefix("bin"), "BIN/")
	for _, c := range []struct {
		caches []string // of each step
		want   string
	}{
		{[]string{`{path: [lib, bin], key: k-1, restore: k-}`}, "LIB/k-1[LIB/k-] BIN/k-1[BIN/k-]"},
		{[]string{`[{path: lib, key: k}, {path: ./bin/, key: k, restore: k}]`}, "k[] BIN/k[BIN/k]"},
		{[]string{`[{path: lib, key: k}, {path: bin, key: k}]`, `[{path: bin, key: k}, {path: lib, key: k}]`}, "k[] BIN/k[] BIN/k[] k[]"},
		{[]string{`{path: bin, key: k}`, `{path: [lib, bin], key: k}`}, "BIN/k[] LIB/k[] BIN/k[]"},
		{[]string{`{path: [lib, bin], key: k-1}`, `{path: bin, key: k-2, restore: k-}`}, "LIB/k-1[] BIN/k-1[] k-2[BIN/k- k-]"},
		// These keep the keys under which their caches exist.
		{[]string{`{path: lib, key: k}`, `{path: bin, key: k}`}, "k[] k[]"},
		{[]string{`[{path: lib, key: k}, {path: bin, key: k, scope: tenant}]`}, "k[] k[]"},
		{[]string{`{path: [lib, bin], key: k, scope: step}`, `{path: bin, key: k, scope: step}`}, "LIB/k[] BIN/k[] k[]"},
	} {
		src := preamble + "steps:\n"
		for _, cache := range c.caches {
			src += "  - {cache: " + cache + "}\n"
		}
		var got []string
		for _, s := range parse(t, src).Steps {
			for _, cache := range s.Caches {
				got = append(got, fmt.Sprintf("%s%v", cache.Key, cache.Restore))
			}
		}
		if text := names.Replace(strings.Join(got, " ")); text != c.want {
			t.Errorf("%s: got %s, want %s", c.caches, text, c.want)
		}
	}
	if got := pathPrefix("~/.npm"); got != "@npm-82ec3afe/" {
		t.Errorf("existing caches would not be found: the prefix is now %s", got)
	}
}

func TestInvalidCachePathLists(t *testing.T) {
	t.Parallel()
	for paths, want := range map[string]string{`[]`: "needs a path", `[a, ./a]`: "two caches are at", `[a, ../b]`: "cannot contain .."} {
		refused(t, oneStep("cache: {key: k, path: "+paths+"}"), Options{}, want)
	}
}

func TestRestoreAsABlock(t *testing.T) {
	t.Parallel()
	w, problems := Parse([]byte(oneStep(`run: make, cache: {path: deps, key: a-b-c, restore: "a-b-\n\n  a-\n"}`)), Options{})
	if w == nil || strings.Join(w.Steps[0].Caches[0].Restore, ",") != "a-b-,a-" {
		t.Errorf("%+v: %v", w, problems)
	}
}
