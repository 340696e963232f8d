package workspacefiles

import (
	"bytes"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestMasksTravelWithTheFiles(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	run := func(s step) result {
		s.sources = map[string]string{".gitignore": "out\n"}
		s.time = time.Now()
		s.run = func(dir string) { write(t, dir, map[string]string{"out/file": ""}) }
		return h.run(s)
	}
	left := run(step{secrets: []string{"planted-secret"}})
	right := run(step{masking: []string{"planted-\xff-value"}})
	both := []string{"planted-secret", "planted-\xff-value"}
	join := run(step{ancestors: []result{left, right}})
	for name, got := range map[string]result{
		"the dependent": join, "its dependent": run(step{ancestors: []result{join}}), "the next run": run(step{earlier: &join}),
	} {
		if !slices.Equal(got.masked, both) {
			t.Errorf("%s masks %q", name, got.masked)
		}
	}

	foreign := run(step{earlier: &right, seed: "another trust level"})
	if !strings.HasPrefix(foreign.origin, "clean build") {
		t.Errorf("at another trust level, the origin is %q", foreign.origin)
	}
	if run(step{ancestors: []result{right}, seed: "another trust level", mayBeRefused: true}).refusal == nil {
		t.Error("a step has continued files whose masks it cannot read")
	}
	files := os.DirFS(h.dir)
	must(t, fs.WalkDir(files, ".", func(name string, _ fs.DirEntry, err error) error {
		data, _ := fs.ReadFile(files, name) // a directory has none
		if bytes.Contains(data, []byte("planted-")) {
			t.Errorf("%s has a value in plain text", name)
		}
		return err
	}))
}
