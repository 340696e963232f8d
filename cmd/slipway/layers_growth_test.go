package main_test

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// importable is the number of packages that other modules can import. Their API is
// released, so none can be removed, and new packages go under internal.
var importable = map[string]int{"coordinator": 48, "agent": 30}

func checkImportable(t *testing.T) {
	found := map[string]int{}
	for name := range packages {
		if !strings.Contains(name, "/internal/") {
			found[server(name)]++
		}
	}
	for top, want := range importable {
		if found[top] != want {
			t.Errorf("%s has %d importable packages, want %d: put a new package under %[1]s/internal", top, found[top], want)
		}
	}
}

// listedPackage matches `name`, and **`name`** for a package that the whole coordinator may import.
var listedPackage = regexp.MustCompile("(\\*\\*)?`([a-z/]+)`")

// checkArchitecturePage compares the page's table of coordinator packages with the rows.
func checkArchitecturePage(t *testing.T, tr *tree) {
	const page, header = "docs/develop/architecture.md", "| Layer | Domain | Packages under `coordinator` |\n|---|---|---|\n"
	text, err := os.ReadFile(filepath.Join(tr.root, page))
	if err != nil {
		t.Fatal(err)
	}
	_, table, ok := strings.Cut(string(text), header)
	if !ok {
		t.Fatalf("%s has no table with the header\n%s", page, header)
	}
	table, _, _ = strings.Cut(table, "\n\n")

	unlisted := map[string]bool{}
	for _, s := range tr.sources {
		if r, _ := lookup(s.folder); strings.HasPrefix(s.folder, "coordinator/") && !r.helper {
			unlisted[s.folder] = true
		}
	}
	for line := range strings.Lines(table) {
		layerName, rest, _ := strings.Cut(strings.TrimPrefix(line, "| "), " | ")
		for _, m := range listedPackage.FindAllStringSubmatch(rest, -1) {
			name, bold := "coordinator/"+m[2], m[1] != ""
			switch r := packages[name]; {
			case !unlisted[name]:
				t.Errorf("%s: %s is listed twice or does not exist", page, name)
			case r.layer.String() != layerName:
				t.Errorf("%s: %s is listed under %s, but its layer is %s", page, name, layerName, r.layer)
			case bold != (r.visible == "coordinator"):
				t.Errorf("%s: %s must be bold exactly if it is visible to the whole coordinator", page, name)
			}
			delete(unlisted, name)
		}
	}
	for name := range unlisted {
		t.Errorf("%s: the table of layers lacks %s", page, name)
	}
}
