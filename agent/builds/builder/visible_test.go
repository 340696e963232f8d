package builder

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

func TestVisibleFiles(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"src/api/Dockerfile": {}, "src/libs/money/a": {}, "src/libs/text/a": {}, "go.mod": {}, "shared/Dockerfile": {},
		"src/api/linked": {Mode: os.ModeSymlink, Data: []byte("../../shared/Dockerfile")},
	})
	if err != nil {
		t.Fatal(err)
	}
	patterns := []string{"src/api", "src/libs/m*", "go.mod", "absent"}
	visible, err := visibleFiles(dir, dir+"/src", "src/api/Dockerfile", patterns, nil)
	got := strings.Join(slices.Sorted(maps.Keys(visible)), " ")
	if err != nil || got != ".dockerignore api api/Dockerfile api/linked libs libs/money libs/money/a" {
		t.Errorf("the build sees %s, %v", got, err)
	}
	_, err = visibleFiles(dir, dir, "src/api/linked", patterns, nil)
	if err == nil || !strings.Contains(err.Error(), "shared/Dockerfile; add that to sources") {
		t.Errorf("a link that leaves the sources: %v", err)
	}
}

func TestSourcesDoNotHideInputs(t *testing.T) {
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"src/api/Dockerfile": {}, "src/dist/[id].js": {}, "src/dist/committed": {}, "src/real/app": {}, "outside": {},
		"src/out": {Mode: os.ModeSymlink, Data: []byte("real")},
	})
	if err != nil {
		t.Fatal(err)
	}
	inputs := []string{"src/dist/[id].js", "src/out/app", "outside"}
	visible, err := visibleFiles(dir, dir+"/src", "src/api/Dockerfile", []string{"src/api"}, inputs)
	got := strings.Join(slices.Sorted(maps.Keys(visible)), " ")
	if err != nil || got != ".dockerignore api api/Dockerfile dist dist/[id].js out out/app real real/app" {
		t.Errorf("the build sees %s, %v", got, err)
	}
}
