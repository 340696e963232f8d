package policy

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

// ownerPatterns gives each pattern's paths. Those after a "!" do not match.
var ownerPatterns = map[string]string{
	"*":                "a|a/b/.c",
	"*.js":             "a.js|x/a.js|a.js/b|!a.jsx|!a.JS",
	"/build/logs/":     "build/logs/a|build/logs/a/b|!build/logs|!x/build/logs/a",
	"docs/*":           "docs/a|!docs/a/b|!x/docs/a",
	"apps/":            "apps/a|x/apps/a/b|!apps",
	"**/logs":          "logs|logs/a|x/y/logs/a|!xlogs",
	"/a/**/b":          "a/b|a/x/y/b|a/b/x/b/c|!a/xb",
	"a/**":             "a/b|a/b/c|!a",
	"/app/[id]/":       "app/[id]/page|!app/i/page",
	`/app/\[id\]/`:     "app/[id]/page|!app/i/page",
	"/(a)/[...b]+{c}@": "(a)/[...b]+{c}@",
	"/routes/$id.tsx":  "routes/$id.tsx|!routes/$idXtsx",
	"/docs/?bersicht/": "docs/übersicht/a",
	"/文档/":             "文档/a",
	`/a\ b/`:           "a b/c|!a/c",
	"/C#/":             "C#/a|!C/a",
	"/":                "!a",
}

func TestCodeOwnersPatterns(t *testing.T) {
	t.Parallel()
	for pattern, paths := range ownerPatterns {
		for path := range strings.SplitSeq(paths, "|") {
			path, differs := strings.CutPrefix(path, "!")
			list, skipped, err := CodeOwners(" "+pattern+"\t@a a@example.com # why\r\n", []string{path}, false)
			if err != nil || skipped != nil || (len(list) == 0) != differs {
				t.Errorf("%s on %s: %v, skipped %v, %v", pattern, path, list, skipped, err)
			}
		}
	}
}

func TestCodeOwnersSkipsInvalidLines(t *testing.T) {
	t.Parallel()
	file := "#" + strings.Repeat("x", 70_000) + "\n* @all\n!a @b\n\\#a @b\na*** @b\na @b c\na\\\n/b @b"
	list, skipped, err := CodeOwners(file, []string{"a", "b"}, false)
	if err != nil || fmt.Sprint(list) != "[{[@all] [a]} {[@b] [b]}]" {
		t.Errorf("got %v, %v", list, err)
	}
	want := []string{
		"line 3 (a pattern cannot be negated)", "line 4 (a pattern cannot start with #)", "line 5 (a pattern cannot contain ***)",
		`line 6 ("c" is not @user, @org/team or an email address)`, "line 7 (a backslash escapes nothing)",
	}
	if !slices.Equal(skipped, want) {
		t.Errorf("skipped %q", skipped)
	}
}

// No line can make a file unreadable, or hide a later line.
func FuzzCodeOwners(f *testing.F) {
	for pattern := range ownerPatterns {
		f.Add(pattern+" @a", "a/b")
	}
	f.Add(strings.Repeat("**/a/", 50)+"b @a\n\\\r\n[ @", strings.Repeat("a/", 100))
	f.Fuzz(func(t *testing.T, file, path string) {
		if _, _, err := CodeOwners(file, []string{path}, false); err != nil {
			t.Fatal(err)
		}
		list, _, err := CodeOwners(file+"\n* @last", []string{path}, false)
		if err != nil || len(list) != 1 || !slices.Equal(list[0].Owners, []string{"@last"}) {
			t.Errorf("got %v, %v", list, err)
		}
	})
}
