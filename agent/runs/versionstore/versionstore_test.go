package versionstore

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/shared/base/dirsize"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func must(t testing.TB, errs ...error) {
	t.Helper()
	err := errors.Join(errs...)
	if err != nil {
		t.Fatal(err)
	}
}

// host is a store with one working copy.
type host struct {
	Store
	t    testing.TB
	copy string
}

func newHost(t testing.TB) host {
	dir := t.TempDir()
	t.Cleanup(func() { must(t, rmtree.RemoveAll(dir)) })
	return host{Store{filepath.Join(dir, "store")}, t, filepath.Join(dir, "copy")}
}

func (h host) shell(script string) {
	h.t.Helper()
	cmd := exec.CommandContext(h.t.Context(), "sh", "-ec", script)
	cmd.Dir = h.copy
	out, err := cmd.CombinedOutput()
	if err != nil {
		h.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// change commits what a script does to a version.
func (h host) change(base, writer, script string, earlier ...string) string {
	h.t.Helper()
	must(h.t, h.Checkout(h.t.Context(), base, h.copy))
	h.shell(script)
	c, err := h.Commit(h.t.Context(), Change{Copy: h.copy, Base: base, Writer: writer, Earlier: earlier, OthersSince: Never})
	must(h.t, err)
	return c.ID
}

func (h host) tree(withTimes bool) map[string]string {
	tree := map[string]string{}
	must(h.t, filepath.Walk(h.copy, func(name string, info fs.FileInfo, err error) error {
		must(h.t, err)
		target, _ := os.Readlink(name)
		st := info.Sys().(*syscall.Stat_t)
		text := fmt.Sprint(info.Mode(), st.Uid, target)
		if info.Mode().IsRegular() {
			content, err := os.ReadFile(name)
			must(h.t, err)
			text += fmt.Sprintf(" %.4x, %d links", sha256.Sum256(content), st.Nlink)
		}
		if info.Mode().IsRegular() && withTimes {
			text += info.ModTime().String()
		}
		tree[strings.TrimPrefix(name, h.copy)] = text
		return nil
	}))
	return tree
}

func (h host) expect(id string, want map[string]string, withTimes bool) {
	h.t.Helper()
	must(h.t, h.Checkout(h.t.Context(), id, h.copy))
	diff := cmp.Diff(want, h.tree(withTimes))
	if diff != "" {
		h.t.Fatal(diff)
	}
}

func (h host) export(id string) *bytes.Buffer {
	var archive bytes.Buffer
	must(h.t, h.Export(h.t.Context(), &archive, Selection{ID: id, Label: "label"}, sha256.New()))
	return &archive
}

func (h host) receive(from host, id, like string) {
	v, label, err := h.Import(h.t.Context(), Archive{Body: from.export(id), MAC: sha256.New(), Limit: 1 << 30, Like: like, Prefill: h.copy})
	if err != nil || v.ID != id || label != "label" {
		h.t.Fatalf("imported %+v with the label %q: %v", v, label, err)
	}
}

func (h host) keepOnly(ids ...string) {
	garbage, err := h.Prune(func(id string) bool { return strings.Contains(strings.Join(ids, " "), id) })
	must(h.t, err, garbage.Collect())
}

func randomScript(r *rand.Rand) string {
	names := []string{"a", "a.b", "a-b", "a/a", "a/b", "a/a/a", "b", "b/a"}
	commands := []string{
		"mkdir -p P", "mkdir -p P", "echo $$ >P", "head -c 70000 /dev/urandom >>P", "rm -rf P", "ln -s /missing/Q P", "test -f Q && ln Q P", "mv Q P",
		"chmod 555 P", "chmod 700 P", "chown -h 1234 P", ": >P", "truncate -s 1M P", "printf %9d $$ >P; touch -d 2001-01-01 P",
	}
	script := "set +e; echo $$ >always"
	for range 8 {
		paths := strings.NewReplacer("P", names[r.IntN(len(names))], "Q", names[r.IntN(len(names))])
		script += "; (" + paths.Replace(commands[r.IntN(len(commands))]) + ")"
	}
	return script + "; true"
}

// Any copy, in any state, gets exactly the files that were committed, in this store and in others.
func TestVersionsKeepTheirFiles(t *testing.T) {
	t.Parallel()
	r := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	here, imported, copied := newHost(t), newHost(t), newHost(t)
	previous := here.change(Empty, "w", "touch always")
	previousTree := here.tree(true)
	for range 20 {
		id := here.change(previous, "w", randomScript(r))
		tree := here.tree(true)
		imported.receive(here, id, previous)
		_, err := copied.CopyFrom(t.Context(), here.Store, id, Empty)
		must(t, err)
		here.keepOnly(previous, id)
		here.shell(randomScript(r))
		here.expect(previous, previousTree, true)
		for _, h := range []host{here, imported, copied} {
			h.keepOnly(id)
			h.expect(id, tree, true)
			if h.change(id, "reader", "ls -R") != id {
				t.Fatal("reading has changed the version")
			}
		}
		previous = id
		previousTree = tree
	}
}

// The result is that of running the scripts one after the other.
func TestMerge(t *testing.T) {
	t.Parallel()
	for name, scripts := range map[string][2]string{
		"different files":         {"echo 1 >d/one", "echo 2 >d/two"},
		"one file":                {"echo 1 >f", "echo 2 >f"},
		"a deletion and a write":  {"rm f", "echo 2 >f"},
		"a deletion and a reader": {"rm d/e/f", "touch other"},
		"in a deleted directory":  {"rm -r d", "mkdir -p d/e; echo 2 >d/e/new"},
		"a file for a directory":  {"rm -r d; echo 1 >d", "test -d d || rm d; mkdir -p d/e; echo 2 >d/e/f"},
		"a mode":                  {"chmod +x f", "echo 2 >d/two"},
		"the same file again":     {"cp -p original new; mv new f", "echo 2 >f"},
	} {
		t.Run(name, func(t *testing.T) {
			here, there := newHost(t), newHost(t)
			base := here.change(Empty, "base", "mkdir -p d/e; echo 0 | tee f d/f d/e/f; cp -p f original")
			ids := []string{here.change(base, scripts[0], scripts[0], "base"), here.change(base, scripts[1], scripts[1], "base")}
			there.receive(here, ids[0], Empty)
			there.receive(here, ids[1], ids[0])
			for _, order := range [][]string{{"base", scripts[0], scripts[1]}, {"base", scripts[1], scripts[0]}} {
				here.change(base, "both", order[1]+"; "+order[2])
				merged, err := there.Merge(t.Context(), ids, order)
				must(t, err)
				there.expect(merged.ID, here.tree(false), false)
				again, err := here.Merge(t.Context(), ids, order)
				if err != nil || again.ID != merged.ID {
					t.Errorf("the hosts have merged %s and %s: %v", again.ID, merged.ID, err)
				}
			}
		})
	}
}

// Each script first empties the copy, so the result must not depend on what another run has left in it.
func TestLeftOverFilesDoNotDecideAMerge(t *testing.T) {
	t.Parallel()
	for name, scripts := range map[string][2]string{
		"files":              {"echo 1 >a", "echo 2 >b"},
		"in one directory":   {"mkdir d; echo 1 >d/a", "mkdir d; echo 2 >d/b"},
		"in two directories": {"mkdir -p d/e; echo 1 >d/e/a", "mkdir g; ln -s a g/b"},
		"an empty directory": {"mkdir d", "echo 2 >b"},
	} {
		t.Run(name, func(t *testing.T) {
			here, there := newHost(t), newHost(t)
			run := func(base, id string) string {
				writers := []string{id + " a", id + " b"}
				var ids []string
				for i, script := range scripts {
					ids = append(ids, here.change(base, writers[i], "rm -rf ./*; "+script))
					there.receive(here, ids[i], Empty)
				}
				merged, err := there.Merge(t.Context(), ids, writers)
				must(t, err, there.Checkout(t.Context(), merged.ID, there.copy))
				return merged.ID
			}
			first := run(Empty, "first")
			want := there.tree(false)
			here.receive(there, first, Empty)
			there.expect(run(here.change(first, "other", "touch stale"), "second"), want, false)
		})
	}
}

func TestStoreGrowsOnlyByLiveContents(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	expectFiles := func(n int64) {
		t.Helper()
		size, err := dirsize.Of(h.Dir)
		if err != nil || size>>20 != n {
			t.Errorf("the store has %d bytes, want %d MiB: %v", size, n, err)
		}
	}
	id := h.change(Empty, "w", "for f in a b c; do head -c 1048576 /dev/urandom >$f; done; ln c d; truncate -s 30M sparse")
	id = h.change(id, "w", "cp a new; mv new a; head -c 1048576 /dev/urandom >b")
	expectFiles(4)
	h.keepOnly(id)
	expectFiles(3)
}

func TestPermissionsForAnotherUserAreNoChange(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	id := h.change(Empty, "w", "mkdir d; echo 1 >d/f")
	if h.change(id, "reader", "chmod -R a+rwX .; mkfifo pipe") != id {
		t.Error("the reader has committed a version")
	}
}

func FuzzManifest(f *testing.F) {
	f.Add((&entry{path: "a", target: "b"}).encode(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := decode(data)
		again, _ := decode(e.encode(nil))
		if err == nil && again != e {
			t.Errorf("%+v becomes %+v", e, again)
		}
		c := readManifest(bytes.NewReader(data))
		for c.ok {
			c.take()
		}
	})
}

// A file that a checkout could keep may still have the wrong hard links.
func TestCheckoutRestoresHardLinks(t *testing.T) {
	t.Parallel()
	for name, scripts := range map[string][2]string{
		"a link is added before a kept file": {"echo 1 >b", "ln b a"},
		"equal files become one":             {"echo 1 >a; cp -p a b", "ln -f a b"},
		"one file becomes two":               {"echo 1 >a; ln a b", "rm b; cp -p a b"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			first := h.change(Empty, "w", scripts[0])
			second := h.change(first, "w", scripts[1]+"; touch new")
			want := h.tree(true)
			must(t, os.RemoveAll(h.copy))
			h.change(first, "reader", "true")
			h.expect(second, want, true)
		})
	}
}
