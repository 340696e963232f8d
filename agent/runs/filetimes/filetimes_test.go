package filetimes

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

func TestScopeOf(t *testing.T) {
	outputs := []ci.CacheSpec{{Path: "build"}}
	for name, c := range map[string]struct {
		step ci.Step
		want Scope
	}{
		"only Go":              {ci.Step{Run: "cd api && go vet ./...\n# all\nCGO_ENABLED=0 go test \\\n ./... 2>&1 | tee log\n", Caches: outputs}, All},
		"command":              {ci.Step{Command: []string{"go", "test"}}, All},
		"the image's command":  {ci.Step{}, TestData},
		"make":                 {ci.Step{Run: "make test", Caches: []ci.CacheSpec{{Path: "/go/pkg/mod"}}}, TestData},
		"make with outputs":    {ci.Step{Run: "go test ./... && make", Caches: outputs}, None},
		"generator":            {ci.Step{Run: "go generate; go test"}, TestData},
		"command substitution": {ci.Step{Run: "go test $(make list)"}, TestData},
		"in the background":    {ci.Step{Run: "go test & make"}, TestData},
	} {
		got := ScopeOf(&c.step, []ci.ToolCacheGrant{{Tool: "go"}})
		if got != c.want || ScopeOf(&c.step, []ci.ToolCacheGrant{{Tool: "turbo"}}) != None {
			t.Errorf("%s: got %d, want %d, and None without Go's cache", name, got, c.want)
		}
	}
}

func TestTimesFollowContents(t *testing.T) {
	checkout := func(content string, scope Scope) func(string) time.Time {
		dir := t.TempDir()
		err := errors.Join(os.MkdirAll(dir+"/p/testdata", 0o755), os.WriteFile(dir+"/p/testdata/in", []byte(content), 0o644),
			os.WriteFile(dir+"/main.c", nil, 0o644), os.Symlink("../../main.c", dir+"/p/testdata/link"))
		if err == nil {
			_, err = Apply(t.Context(), dir, scope)
		}
		if err != nil {
			t.Fatal(err)
		}
		return func(name string) time.Time {
			info, err := os.Lstat(filepath.Join(dir, name))
			if err != nil {
				t.Fatal(err)
			}
			return info.ModTime()
		}
	}
	first := checkout("1", TestData)
	same := checkout("1", All)
	changed := checkout("2", TestData)
	for _, name := range []string{"p/testdata/in", "p/testdata"} {
		if !first(name).Equal(same(name)) || first(name).Equal(changed(name)) {
			t.Errorf("%s: %s, then %s with the same contents, and %s with others", name, first(name), same(name), changed(name))
		}
	}
	if first("main.c").Year() < 2020 || same("main.c").Year() >= 2020 {
		t.Errorf("a source has %s with TestData, and %s with All", first("main.c"), same("main.c"))
	}
}
