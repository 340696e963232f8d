package manual

import (
	"slices"
	"strings"
	"testing"
)

func mustSearch(t testing.TB, query string) []Result {
	t.Helper()
	found, err := Search(query)
	if err != nil {
		t.Fatal(err)
	}
	return found.Results
}

// Each query lists the pages that a user can mean by it. One of them comes first.
func TestSearchRanksThePageThatIsMeant(t *testing.T) {
	t.Parallel()
	for query, pages := range map[string]string{
		"secerts":                     "security/secrets",
		"pipline syntax":              "reference/workflow",
		"workflow syntax":             "reference/workflow",
		"job stuck in queue":          "operate/troubleshooting",
		"cancel in progress":          "reference/workflow",
		"block step":                  "ci/approvals",
		"getting started":             "start/try start/first-build",
		"x509":                        "operate/network",
		"kamal accessories":           "delivery/data",
		"cache":                       "ci/caches",
		"Caching":                     "ci/caches",
		"tool cache":                  "ci/tool-caches",
		"rollback":                    "delivery/rollouts",
		"how do I roll back?":         "delivery/rollouts",
		"rollb":                       "delivery/rollouts",
		"secrets":                     "security/secrets",
		"pull request":                "ci/triggers ci/statuses",
		"PR comments":                 "ci/statuses",
		"restore backup":              "operate/backup delivery/backups",
		"restore a volume":            "delivery/backups",
		"runs-on":                     "ci/github-actions ci/forge-runners",
		"github actions":              "ci/github-actions",
		"environment variables":       "reference/workflow",
		"matrix":                      "ci/matrices",
		"cron":                        "ci/triggers delivery/processes",
		"flaky tests":                 "ci/tests",
		"merge queue":                 "delivery/merge-queue",
		"postgres":                    "delivery/data",
		"upgrade":                     "operate/upgrade",
		"install":                     "operate/install",
		"login":                       "security/sign-in",
		"docker":                      "ci/docker",
		"artifacts":                   "ci/files",
		"spot instances":              "operate/autoscaling",
		"terraform":                   "operate/terraform",
		"gitlab":                      "ci/migrating",
		"lost quorum":                 "operate/runbooks",
		"custom domain":               "delivery/networking",
		"deploy freeze":               "delivery/policy",
		"slipway up":                  "delivery/up",
		"skip_if_passed":              "ci/reused-results",
		"LOG_PATH":                    "ci/step-api",
		"exit codes":                  "reference/cli ci/failures",
		"ListPipelinesRequest":        "reference/api-methods",
		"secrets xyzzy":               "security/secrets",
		"rotate the gossip key, then": "operate/runbooks",
	} {
		results := mustSearch(t, query)
		first := ""
		var names []string
		for _, r := range results {
			names = append(names, r.Name)
			section, err := Find(r.Name)
			if err != nil || r.Title == "" || r.Section != "" && r.Section != section.Title {
				t.Errorf("%s: %+v leads to %q, %v", query, r, section.Title, err)
			}
		}
		if len(names) > 0 {
			first, _ = split(names[0])
		}
		if !slices.Contains(strings.Fields(pages), first) {
			t.Errorf("%s: want %s first, got %v", query, pages, names)
		}

	}
}

func TestSearchFindsTheDefinitionOfAKey(t *testing.T) {
	t.Parallel()
	for key, page := range map[string]string{
		"store.withhold_keys": "reference/configuration", "if": "reference/workflow", "max_parallel": "reference/workflow",
	} {
		results := mustSearch(t, key)
		top := results[:min(len(results), 3)]
		if !slices.ContainsFunc(top, func(r Result) bool { return strings.HasPrefix(r.Name, page) }) {
			t.Errorf("%s: want %s among the first three, got %+v", key, page, top)
		}
	}
}

func TestSearchPointsIntoThePage(t *testing.T) {
	t.Parallel()
	got := mustSearch(t, "rotate gossip key")[0]
	if got.Name != "operate/runbooks#rotate-the-gossip-key" || got.Title != "Runbooks" || !strings.Contains(got.Excerpt, "key") {
		t.Errorf("got %+v", got)
	}
	got = mustSearch(t, "secrets")[0]
	if got.Name != "security/secrets" || got.Section != "" {
		t.Errorf("a page with the word in its title: got %+v", got)
	}
}

func TestSearchWithoutMatches(t *testing.T) {
	t.Parallel()
	for _, query := range []string{"", " ", "xyzzy", "-_-", "(*", "\xff\x00", "日本語", strings.Repeat("é", 1<<20)} {
		results := mustSearch(t, query)
		if results == nil || len(results) > 0 {
			t.Errorf("%.20q: got %#v, want an empty list", query, results)
		}
	}
}

func BenchmarkSearch(b *testing.B) {
	mustSearch(b, "")
	for b.Loop() {
		mustSearch(b, "restore backup")
	}
}
