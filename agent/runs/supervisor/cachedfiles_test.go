package supervisor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// cachingWorker returns a worker with a cache at web/out, the mount point, and the cache's directory.
func cachingWorker(t *testing.T, executor string) (w *worker, target, source string) {
	w = &worker{sup: &Supervisor{}}
	spec := ci.CacheSpec{Path: "./web/out/", Mode: "exclusive"}
	source = t.TempDir()
	w.entry.Workspace.Dir = t.TempDir()
	w.entry.Caches = []CacheLease{{Spec: spec, Source: source, Target: spec.Path}}
	w.entry.Assignment.Step = ci.Step{Executor: executor, Caches: []ci.CacheSpec{spec}}
	return w, filepath.Join(w.entry.Workspace.Dir, spec.Path), source
}

func writeBelow(name, text string) error {
	return errors.Join(os.MkdirAll(filepath.Dir(name), 0o755), os.WriteFile(name, []byte(text), 0o755))
}

func TestArtifactsLeaveTheirCache(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ artifact, patterns, want string }{
		"file":      {patterns: "web/out/bin/app", want: "bin/app"},
		"directory": {patterns: "web/out", want: "bin/app link log"},
		"wildcards": {patterns: "**/out/bin/*", want: "bin/app"},
		"exclusion": {patterns: "web/out/** !web/out/log", want: "bin/app link"},
		"parent":    {patterns: "web"},
		"report":    {artifact: ci.ReportJUnit.ArtifactName(), patterns: "web/out/log"},
	} {
		for _, executor := range []string{ci.ExecutorDocker, ci.ExecutorProcess} {
			w, target, source := cachingWorker(t, executor)
			outside := t.TempDir() + "/file"
			err := errors.Join(writeBelow(source+"/bin/app", "new"), writeBelow(source+"/log", "new"), writeBelow(outside, "new"),
				os.Symlink("bin/app", source+"/link"), os.Symlink(outside, source+"/outside"), os.MkdirAll(target, 0o755))
			if executor == ci.ExecutorProcess {
				err = errors.Join(err, os.Remove(target), os.Symlink(source, target))
			}
			w.entry.Assignment.Step.Artifacts = []ci.ArtifactSpec{{Name: c.artifact, Paths: strings.Fields(c.patterns)}}
			o := Outcome{State: ci.AttemptSucceeded}
			w.stageCachedArtifacts(t.Context(), &o, func(string) {})
			err = errors.Join(err, os.RemoveAll(source))
			var got []string
			for _, file := range []string{"bin/app", "link", "log", "outside"} {
				data, _ := os.ReadFile(filepath.Join(target, file))
				if string(data) == "new" {
					got = append(got, file)
				}
			}
			if err != nil || o.Message != "" || strings.Join(got, " ") != c.want {
				t.Errorf("%s, %s: got %q, want %q: %s %v", name, executor, got, c.want, o.Message, err)
			}
		}
	}
}

func TestInputsReplaceCachedFiles(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		cached, text string
		kept, fails  bool
	}{
		"stale":    {cached: "bin/app", text: "old"},
		"equal":    {cached: "bin/app", text: "new", kept: true},
		"missing":  {cached: "other", kept: true},
		"conflict": {cached: "bin", kept: true, fails: true},
	} {
		w, target, source := cachingWorker(t, ci.ExecutorProcess)
		cached := filepath.Join(source, c.cached)
		err := errors.Join(writeBelow(cached, c.text), writeBelow(target+"/bin/app", "new"), os.Symlink("bin/app", target+"/link"))
		if err != nil {
			t.Fatal(err)
		}
		before, _ := os.Stat(cached)
		w.restored = []string{"web/out/bin/app", "web/out/link", "web/outer"}
		err = w.deliverCachedInputs(t.Context(), &w.entry)
		if err == nil {
			err = checkCachePaths(&w.entry)
		}
		after, _ := os.Stat(cached)
		data, _ := os.ReadFile(source + "/link")
		delivered := string(data) == "new"
		if (err != nil) != c.fails || delivered == c.fails || os.SameFile(before, after) != c.kept {
			t.Errorf("%s: the cache has %q: %v", name, data, err)
		}
	}
}

func TestInputsStayOutOfSharedCaches(t *testing.T) {
	t.Parallel()
	w, target, source := cachingWorker(t, ci.ExecutorDocker)
	w.entry.Caches[0].Spec.Mode = ci.CacheShared
	w.restored = []string{"web/out/app"}
	err := writeBelow(target+"/app", "new")
	if err != nil {
		t.Fatal(err)
	}
	err = w.deliverCachedInputs(t.Context(), &w.entry)
	_, missing := os.Stat(source + "/app")
	if err == nil || reasonOf(err) != ci.ReasonInvalidPath || missing == nil {
		t.Errorf("got %v, and the cache has the file: %t", err, missing == nil)
	}
}
