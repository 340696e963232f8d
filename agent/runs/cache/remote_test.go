package cache

import (
	"bytes"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/agent/base/rmtree"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
)

func must(t *testing.T, errs ...error) {
	t.Helper()
	for _, err := range errs {
		if err != nil {
			t.Fatal(err)
		}
	}
}

func newHost(t *testing.T, bucket objectstore.Bucket) *Manager {
	dir := t.TempDir()
	t.Cleanup(func() { must(t, rmtree.RemoveAll(dir)) })
	return New(Config{Dir: dir, Bucket: bucket, RemoveAll: rmtree.RemoveAll})
}

func remoteRequest(key string, restore ...string) Request {
	req := request("1", "a", ci.CacheSpec{Path: "/c", Key: key, Restore: restore, Remote: true})
	req.Root = "s3://bucket/cluster"
	return req
}

// pass runs a step that passes, and returns its log.
func pass(t *testing.T, m *Manager, req Request, step func(dir string)) string {
	t.Helper()
	var log strings.Builder
	say := func(line string) { log.WriteString(line + "\n") }
	mounts, err := m.Acquire(t.Context(), req, say)
	must(t, err)
	step(mounts[0].Source)
	m.Save(t.Context(), req.Attempt, say)
	m.Release(req.Attempt, true)
	return log.String()
}

// restored returns what a new host finds in the cache, and its log. The host saves nothing.
func restored(t *testing.T, bucket objectstore.Bucket, req Request) (text, log string) {
	t.Helper()
	mounts, err := newHost(t, bucket).Acquire(t.Context(), req, func(line string) { log += line + "\n" })
	must(t, err)
	return get(mounts[0].Source), log
}

func describeTree(t *testing.T, root string) map[string]string {
	tree := map[string]string{}
	must(t, filepath.Walk(root, func(name string, info fs.FileInfo, err error) error {
		must(t, err)
		text := info.Mode().String()
		if target, err := os.Readlink(name); err == nil {
			text += " " + target
		} else if info.Mode().IsRegular() {
			content, _ := os.ReadFile(name)
			st := info.Sys().(*syscall.Stat_t)
			text += fmt.Sprintf(" %q user %d, %d links, time %d", content, st.Uid, st.Nlink, info.ModTime().UnixNano())
		}
		tree[strings.TrimPrefix(name, root)] = text
		return nil
	}))
	return tree
}

func TestNewHostStartsWarm(t *testing.T) {
	t.Parallel()
	bucket, req := objectstoretest.Memory(), remoteRequest("go/1.26 ü")
	var want map[string]string
	pass(t, newHost(t, bucket), req, func(dir string) {
		at := func(name string) string { return filepath.Join(dir, name) }
		must(t, os.MkdirAll(at("mod/pkg/empty"), 0o750), os.WriteFile(at("mod/pkg/tool"), []byte("x"), 0o555),
			os.WriteFile(at("signature"), []byte("ordinary"), 0o600), os.WriteFile(at("\xff\n"+strings.Repeat("n", 200)), nil, 0o644),
			os.Link(at("mod/pkg/tool"), at("tool")), os.Symlink("mod/pkg", at("relative")), os.Symlink("/usr/bin/python3", at("absolute")),
			os.Chmod(at("mod/pkg"), 0o555))
		if os.Geteuid() == 0 {
			must(t, os.Chown(at("signature"), 1234, 1234))
		}
		want = describeTree(t, dir)
		must(t, syscall.Mkfifo(at("pipe"), 0o600))
	})
	log := pass(t, newHost(t, bucket), req, func(dir string) {
		if diff := cmp.Diff(want, describeTree(t, dir)); diff != "" {
			t.Error(diff)
		}
	})
	if !strings.Contains(log, "restored from the bucket") || strings.Contains(log, "saved") {
		t.Errorf("want a restore and no upload:\n%s", log)
	}
}

func TestRemoteCachesAreIsolated(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	pass(t, newHost(t, bucket), remoteRequest("k1"), func(dir string) { put(t, dir, "saved") })
	for name, change := range map[string]func(*Request){
		"tenant":     func(r *Request) { r.Tenant = "b" },
		"seed":       func(r *Request) { r.Seed = []byte("other") },
		"protected":  func(r *Request) { r.Trust, r.Partition = ci.TrustProtected, "protected" },
		"fork":       func(r *Request) { r.Trust, r.Partition = ci.TrustUntrusted, "untrusted refs/pull/1/head" },
		"workflow":   func(r *Request) { r.Workflow = "other" },
		"scope":      func(r *Request) { r.Caches[0].Scope = "tenant" },
		"key":        func(r *Request) { r.Caches[0].Key, r.Caches[0].Restore = "k", nil },
		"not remote": func(r *Request) { r.Caches[0].Remote = false },
		"expired":    func(r *Request) { r.Caches[0].TTL = time.Nanosecond },
	} {
		req := remoteRequest("k1", "k")
		change(&req)
		if got, log := restored(t, bucket, req); got != "" || strings.Contains(log, "warning") {
			t.Errorf("%s: found %q\n%s", name, got, log)
		}
	}
}

func TestRestoreOrder(t *testing.T) {
	t.Parallel()
	bucket := objectstoretest.Memory()
	for _, key := range []string{"go-b", "go-a", "node-a"} {
		pass(t, newHost(t, bucket), remoteRequest(key), func(dir string) { put(t, dir, key) })
	}
	if got, _ := restored(t, bucket, remoteRequest("go-c", "rust-", "go-", "node-")); got != "go-a" {
		t.Errorf("want the newest match of the first matching prefix, got %q", got)
	}
	host, local := newHost(t, bucket), remoteRequest("go-local")
	local.Caches[0].Remote = false
	pass(t, host, local, func(dir string) { put(t, dir, "local") })
	for _, c := range [][2]string{{"go-c", "local"}, {"go-b", "go-b"}} {
		pass(t, host, remoteRequest(c[0], "go-"), func(dir string) {
			if got := get(dir); got != c[1] {
				t.Errorf("%s starts from %q, want %q", c[0], got, c[1])
			}
		})
	}
}

func TestUploadsOnlyWhenNeeded(t *testing.T) {
	t.Parallel()
	bucket, req := objectstoretest.Memory(), remoteRequest("k")
	host := newHost(t, bucket)
	expect := func(when, want string, step func(string)) {
		t.Helper()
		if log := pass(t, host, req, step); !strings.Contains(log, want) || want != "saved" && strings.Contains(log, "saved") {
			t.Errorf("%s: want %q in the log:\n%s", when, want, log)
		}
	}
	expect("empty", "", func(string) {})
	expect("new", "saved", func(dir string) { put(t, dir, "one") })
	expect("unchanged", "", func(string) {})
	expect("changed", "saved", func(dir string) { put(t, dir, "three") })
	expect("pruned", "saved", func(string) { must(t, bucket.Delete(t.Context(), bucket.Keys()...)) })
	host.cfg.Now = func() time.Time { return time.Now().Add(refreshAfter) }
	expect("old", "saved", func(string) {})
	req.Caches[0].MaxSize = 1 << 10
	expect("too large", "larger than 1.0 KiB", func(dir string) { put(t, dir, strings.Repeat("x", 2000)) })
	if got, _ := restored(t, bucket, req); got != "three" {
		t.Errorf("the bucket has %q", got)
	}
}

func TestBucketFailuresAreWarnings(t *testing.T) {
	t.Parallel()
	for name, damage := range map[string]func(own, other []byte) []byte{
		"truncated":       func(own, _ []byte) []byte { return own[:len(own)/2] },
		"empty":           func(_, _ []byte) []byte { return nil },
		"not an archive":  func(_, _ []byte) []byte { return []byte("text") },
		"another's cache": func(_, other []byte) []byte { return other },
	} {
		bucket := objectstoretest.Memory()
		var objects [][]byte
		for i, key := range []string{"a", "b"} {
			pass(t, newHost(t, bucket), remoteRequest(key), func(dir string) { put(t, dir, key) })
			body, err := bucket.Get(t.Context(), bucket.Keys()[i], 0, -1)
			must(t, err)
			data, err := io.ReadAll(body)
			must(t, err, body.Close())
			objects = append(objects, data)
		}
		_, err := bucket.Put(t.Context(), bucket.Keys()[0], bytes.NewReader(damage(objects[0], objects[1])), -1, objectstore.PutOptions{})
		must(t, err)
		log := pass(t, newHost(t, bucket), remoteRequest("a"), func(dir string) {
			if left, _ := os.ReadDir(dir); len(left) > 0 {
				t.Errorf("%s: the step sees %v", name, left)
			}
			put(t, dir, "repaired")
		})
		if got, _ := restored(t, bucket, remoteRequest("a")); got != "repaired" || !strings.Contains(log, "warning: cannot restore") {
			t.Errorf("%s: the bucket has %q\n%s", name, got, log)
		}
	}
	bucket := objectstoretest.Memory()
	bucket.Down(true)
	log := pass(t, newHost(t, bucket), remoteRequest("a"), func(dir string) { put(t, dir, "a") })
	if !strings.Contains(log, "warning: cannot restore") || !strings.Contains(log, "warning: cannot save") {
		t.Errorf("with the bucket down:\n%s", log)
	}
}
