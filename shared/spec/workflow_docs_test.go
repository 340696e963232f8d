package spec

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// referencePages describe the keys of workflow files.
var referencePages = words(`reference/workflow.md reference/warnings.md reference/caches.md reference/workspaces.md reference/actions.md
	ci/matrices.md ci/approvals.md ci/flow-control.md ci/templates.md ci/docker.md ci/images.md
	ci/service-containers.md reference/docker.md ci/build.md delivery/sandboxes.md`)

var yamlBlock = regexp.MustCompile("(?s)```yaml\n(.*?)```")

func docPage(t *testing.T, name string) string {
	t.Helper()
	raw, err := os.ReadFile("../../docs/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(raw)
}

func docExamples(t *testing.T, name string) (examples []string) {
	t.Helper()
	for _, block := range yamlBlock.FindAllStringSubmatch(docPage(t, name), -1) {
		examples = append(examples, block[1])
	}
	return examples
}

func isServiceExample(example string) bool { return strings.HasPrefix(example, "service: ") }

// The reference says the truth: its examples are workflows without a problem,
// and it names every key, every refusal and every reason.
func TestReference(t *testing.T) {
	t.Parallel()
	var doc string
	for _, page := range referencePages {
		doc += docPage(t, page)
	}
	blocks := yamlBlock.FindAllStringSubmatch(doc, -1)
	if len(blocks) < 4 {
		t.Errorf("%d examples", len(blocks))
	}
	for i, b := range blocks {
		if isServiceExample(b[1]) {
			mustParseService(t, b[1])
			continue
		}
		w, problems := Parse([]byte(b[1]), Options{File: "workflow.md"})
		if w == nil || len(problems) > 0 {
			t.Errorf("example %d:\n%s\n%v", i+1, b[1], problems)
		}
	}
	named := func(what, word string) {
		if !strings.Contains(doc, "`"+word+"`") {
			t.Errorf("%s `%s` is not mentioned", what, word)
		}
	}
	for _, set := range []keySet{
		workflowKeys, onKeys, paramKeys, stepKeys, defaultsKeys, resourcesKeys, cancelKeys, retryKeys,
		retryResKeys, backoffKeys, softFailKeys, artifactKeys, cacheKeys, checkoutKeys, secretKeys, idTokenKeys,
		blockKeys, allowKeys, fieldKeys, childKeys, manualRetryKeys,
		pushKeys, tagKeys, pullRequestKeys, filterKeys, scheduleKeys, upstreamKeys, concurrencyKeys,
		matrixKeys, environmentKeys, templateKeys, includeKeys, libraryKeys,
		stepServiceKeys, stepServiceResKeys, readyKeys, buildKeys, needKeys,
	} {
		for _, key := range set.known {
			named("the key", key)
		}
		for _, key := range set.later {
			named("the refused key", key)
		}
	}
	for _, r := range ci.Reasons {
		named("the reason", string(r))
	}
}
