package actions

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

var corpus = flag.String("corpus", "", "`DIR` with checkouts of public repositories, named OWNER+REPO")

// TestCorpus compiles the workflows of other projects, and decides on their jobs as if each passed without outputs.
// It prints one line for each file. Without -corpus, it reads one example.
func TestCorpus(t *testing.T) {
	t.Parallel()
	dir := *corpus
	if dir == "" {
		dir = t.TempDir()
		example := filepath.Join(dir, "acme+api", Directories[0])
		if err := os.MkdirAll(example, 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(filepath.Join(example, "ci.yml"), []byte("on: push\njobs: {j: {"+anyJob+"}}"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	paths, _ := filepath.Glob(filepath.Join(dir, "*", Directories[0], "*.y*ml"))
	compiled := 0
	for _, file := range paths {
		name, _ := filepath.Rel(dir, file)
		verdict := tryFile(t, dir, name)
		if t.Logf("%s\t%s", name, verdict); strings.HasPrefix(verdict, "compiled") {
			compiled++
		}
	}
	if t.Logf("%d of %d files compiled", compiled, len(paths)); compiled*10 < len(paths)*8 || compiled == 0 {
		t.Error("fewer than 80% compiled")
	}
}

func tryFile(t *testing.T, dir, name string) string {
	src, err := os.ReadFile(filepath.Join(dir, name))
	if err != nil {
		t.Fatal(err)
	}
	w, problems := Parse(src, spec.Options{File: name}, func(ref Ref) ([]byte, string, error) {
		repo, _, _ := strings.Cut(name, string(filepath.Separator))
		if ref.Repo != "" {
			repo = strings.ReplaceAll(ref.Repo, "/", "+")
		}
		text, err := os.ReadFile(filepath.Join(dir, repo, ref.Path))
		if os.IsNotExist(err) {
			err = NoFile(err)
		}
		return text, "", err
	})
	if w == nil {
		return "refused: " + problems.Errors()[0].Msg
	}
	given := map[string]string{}
	for _, p := range w.Params {
		given[p.Name] = *p.Default
	}
	r, err := start(w, given)
	if err != nil {
		return "refused: " + err.Error()
	}
	verdict := fmt.Sprintf("compiled, %d jobs placed", len(finish(t, r, nil)))
	for _, s := range r.Steps {
		if s.State == ci.StepFailed {
			return verdict + "; " + s.ID + ": " + s.Message
		}
	}
	return verdict
}
