package main_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/internal/base/features"
)

// importable is the number of packages that other modules can import. Their API is
// released, so none can be removed, and new packages go under internal.
var importable = map[string]int{"coordinator": 48, "agent": 30, "shared": 34, "client": 1}

func checkImportable(t *testing.T, tr *tree) {
	found := map[string]int{}
	for _, name := range tr.packages() {
		if !strings.Contains(name, "/internal/") {
			top, _, _ := strings.Cut(name, "/")
			found[top]++
		}
	}
	for top, want := range importable {
		if found[top] != want {
			t.Errorf("%s has %d importable packages, want %d: put a new package under an internal directory", top, found[top], want)
		}
	}
}

// checkArchitecturePage compares the page's tables of features and layers with features.txt, or rewrites them.
func checkArchitecturePage(t *testing.T, tr *tree) {
	page := filepath.Join(tr.root, "docs/develop/architecture.md")
	old, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	text := string(old)
	for header, rows := range map[string]string{
		"| Feature | Contents | Released packages |\n|---|---|---|\n": featureRows(tr.packages()),
		"| Layer | Packages under `coordinator` |\n|---|---|\n":       layerRows(tr.packages()),
	} {
		before, table, found := strings.Cut(text, header)
		if !found {
			t.Fatalf("%s has no table with the header\n%s", page, header)
		}
		_, after, _ := strings.Cut(table, "\n\n")
		text = before + header + rows + "\n" + after
	}
	if text == string(old) {
		return
	}
	if !updatingReferences() {
		t.Fatalf("the tables in %s are out of date: run make docs", page)
	}
	err = os.WriteFile(page, []byte(text), 0o644)
	if err != nil {
		t.Fatal(err)
	}
}

func updatingReferences() bool { return flag.Lookup("update-reference").Value.String() == "true" }

// featureRows lists the packages whose paths do not name their feature.
func featureRows(packages []string) string {
	var rows strings.Builder
	for _, feature := range features.Names {
		var groups []string
		for _, top := range []string{"coordinator", "agent", "shared", "internal"} {
			var names []string
			for _, dir := range packages {
				rules := features.RulesOf(dir)
				name, inside := strings.CutPrefix(dir, top+"/")
				released := rules.Pinned || (filepath.Dir(dir) == top && top != "internal")
				if inside && released && features.Of(dir) == feature && !rules.Helper {
					names = append(names, name)
				}
			}
			if len(names) > 0 {
				groups = append(groups, "`"+top+"/`: "+strings.Join(names, ", "))
			}
		}
		fmt.Fprintf(&rows, "| `%s` | %s | %s |\n", feature, features.Describe(feature), strings.Join(groups, "<br>"))
	}
	return rows.String()
}

func layerRows(packages []string) string {
	var rows strings.Builder
	for layer := features.APILayer; layer >= features.StateLayer; layer-- {
		var names []string
		for _, dir := range packages {
			rules := features.RulesOf(dir)
			if rules.Layer != layer || rules.Helper {
				continue
			}
			name := "`" + strings.TrimPrefix(dir, "coordinator/") + "`"
			if rules.Visible == "coordinator" {
				name = "**" + name + "**"
			}
			names = append(names, name)
		}
		fmt.Fprintf(&rows, "| %s | %s |\n", layer, strings.Join(names, ", "))
	}
	return rows.String()
}
