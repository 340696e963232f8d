package volumesync

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/base/testkit"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

var names = []string{"a", "b", "c", "a-", "größe 1", "\xff\n", ".wh.x", strings.Repeat("long", 40)}

// mutate makes one random change. It may fail, as when a name's parent is a file. No link has an existing target.
func mutate(r *rand.Rand, root string) {
	pick := func() string {
		name := root
		for range 1 + r.IntN(3) {
			name = filepath.Join(name, names[r.IntN(1+r.IntN(len(names)))])
		}
		return name
	}
	name := pick()
	switch r.IntN(16) {
	case 0, 1:
		_ = os.MkdirAll(filepath.Dir(name), 0o755)
	case 2:
		if _, err := os.Lstat(name); err == nil { // RemoveAll would open a parent that is a FIFO
			_ = os.RemoveAll(name)
		}
	case 3, 4:
		_ = os.Rename(name, pick())
	case 5, 6:
		if info, err := os.Lstat(name); err == nil && info.Mode().IsRegular() {
			_ = os.Link(name, pick())
		}
	case 7:
		_ = os.Symlink("missing/target", name)
	case 8:
		_ = unix.Mkfifo(name, 0o600)
	case 9:
		_ = os.Lchown(name, r.IntN(3)*30000, r.IntN(3))
		_ = unix.Chmod(name, 0o700|r.Uint32N(0o10000))
	case 10:
		_ = unix.Lsetxattr(name, "user.a=b", []byte{0, byte(r.Int())}, 0)
		_ = unix.Lremovexattr(pick(), "user.a=b")
	case 11:
		_ = os.Truncate(name, r.Int64N(20*blockSize))
	default:
		f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|unix.O_NONBLOCK, 0o644)
		if err != nil {
			return
		}
		_, _ = f.WriteAt(bytes.Repeat([]byte{byte(r.Int())}, r.IntN(2*blockSize)), r.Int64N(5*blockSize))
		f.Close()
		_ = os.Chtimes(name, time.Time{}, time.Unix(1e9, 1)) // the time must not be needed to find the change
	}
}

// listing describes a tree without the package's own code.
func listing(t *testing.T, root string) (lines []string) {
	t.Helper()
	first := map[uint64]string{}
	must(t, filepath.WalkDir(root, func(full string, d fs.DirEntry, err error) error {
		must(t, err)
		var st unix.Stat_t
		must(t, unix.Lstat(full, &st))
		name := strings.TrimPrefix(full, root)
		if first[st.Ino] == "" {
			first[st.Ino] = name
		}
		var data []byte
		if d.Type().IsRegular() {
			data, err = os.ReadFile(full)
		}
		target, _ := os.Readlink(full)
		attribute := make([]byte, 2)
		_, _ = unix.Lgetxattr(full, "user.a=b", attribute)
		lines = append(lines, fmt.Sprintf("%q = %q %o %d:%d %d %q %x %.6x",
			name, first[st.Ino], st.Mode, st.Uid, st.Gid, st.Mtim.Nano(), target, attribute, sha256.Sum256(data)))
		return err
	}))
	return lines
}

func sameTrees(t *testing.T, want, got string) {
	t.Helper()
	if diff := cmp.Diff(listing(t, want), listing(t, got)); diff != "" {
		t.Fatal(diff)
	}
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func TestRandomTreesAreCopiedExactly(t *testing.T) {
	t.Parallel()
	needs.Program(t, "tar")
	var sources []string
	var randoms []*rand.Rand
	for i := range uint64(16) {
		sources = append(sources, t.TempDir())
		randoms = append(randoms, rand.New(rand.NewPCG(testkit.Seed(t), i)))
		for range 400 {
			mutate(randoms[i], sources[i])
		}
	}
	<-time.After(settleTime) // otherwise, each pass would send every file
	for i, source := range sources {
		r := randoms[i]
		s := newSender(source)
		s.patches = i%2 == 0
		var archive bytes.Buffer
		racing := writerFunc(func(p []byte) (int, error) {
			if r.IntN(4) == 0 {
				mutate(r, source)
			}
			return archive.Write(p)
		})
		for range 3 {
			must(t, s.pass(racing, !s.patches))
			for range r.IntN(30) {
				mutate(r, source)
			}
		}
		must(t, s.pass(&archive, false))

		target := t.TempDir()
		must(t, newReceiver(target).receive(bytes.NewReader(archive.Bytes())))
		sameTrees(t, source, target)
		if s.patches {
			continue
		}
		var flat bytes.Buffer
		must(t, Flatten(&flat, func(use func(io.Reader) error) error { return use(bytes.NewReader(archive.Bytes())) }))
		extract := exec.Command("tar", "-xp", "--xattrs", "--numeric-owner", "--delay-directory-restore")
		extract.Dir = t.TempDir()
		extract.Stdin = &flat
		if out, err := extract.CombinedOutput(); err != nil {
			t.Fatalf("tar: %v\n%s", err, out)
		}
		sameTrees(t, source, extract.Dir)
	}
}

func serve(t *testing.T, root, scratch string) *Client {
	requests, stdin := io.Pipe()
	stdout, replies := io.Pipe()
	c := &Client{Stdin: stdin, Stdout: stdout, Abort: func() { stdin.Close(); stdout.Close() }}
	var wg sync.WaitGroup
	wg.Go(func() { _ = Serve(root, scratch, requests, replies) })
	t.Cleanup(wg.Wait)
	t.Cleanup(c.Abort)
	return c
}

// relay passes the output of requests to a receiver, and returns its size.
func relay(t *testing.T, from, to *Client, requests ...Request) int {
	t.Helper()
	var archive bytes.Buffer
	for _, req := range requests {
		_, err := from.Call(req, nil, &archive)
		must(t, err)
	}
	_, err := to.Call(Request{Op: Receive}, func(w io.Writer) error {
		_, err := w.Write(archive.Bytes())
		return err
	}, nil)
	must(t, err)
	return archive.Len()
}

func TestOnlyChangedBlocksAreSent(t *testing.T) {
	t.Parallel()
	source, target := t.TempDir(), t.TempDir()
	f, err := os.Create(source + "/old")
	must(t, err)
	defer f.Close()
	must(t, f.Truncate(8<<20))
	from, to := serve(t, source, ""), serve(t, target, "")
	relay(t, from, to, Request{Op: Send, Patches: true})

	_, err = f.WriteAt([]byte("new"), 5<<20)
	must(t, err)
	must(t, os.Rename(source+"/old", source+"/new"))
	if size := relay(t, from, to, Request{Op: Send, Patches: true}); size > 2*blockSize {
		t.Errorf("a rename and one changed block took %d bytes", size)
	}
	sameTrees(t, source, target)
	var st unix.Stat_t
	must(t, unix.Stat(target+"/new", &st))
	if st.Blocks*512 > 1<<20 {
		t.Errorf("the sparse file has %d blocks", st.Blocks)
	}
}

func TestCapture(t *testing.T) {
	t.Parallel()
	for name, scratch := range map[string]string{"with space": t.TempDir(), "without space": t.TempDir() + "/missing"} {
		t.Run(name, func(t *testing.T) {
			source, target := t.TempDir(), t.TempDir()
			must(t, os.WriteFile(source+"/busy", bytes.Repeat([]byte("data"), bufferSize), 0o644))
			relay(t, serve(t, source, scratch), serve(t, target, ""), Request{Op: Send, SkipBusy: true}, Request{Op: Capture}, Request{Op: Flush})
			sameTrees(t, source, target)
		})
	}
}

func FuzzReceiverStaysInside(f *testing.F) {
	f.Add("link", "..", "link/file", "", byte(tar.TypeReg))
	f.Add("link", "../file", "link", opPatch, byte(tar.TypeReg))
	f.Add("link", "..", "../file", "", byte(tar.TypeDir))
	f.Add(".", "..", "file", opRename, byte(tar.TypeLink))
	f.Fuzz(func(t *testing.T, link, target, name, op string, kind byte) {
		if !filepath.IsLocal("root/"+target) || filepath.IsAbs(target) {
			return
		}
		var archive bytes.Buffer
		out := tar.NewWriter(&archive)
		_ = out.WriteHeader(&tar.Header{Typeflag: tar.TypeSymlink, Name: link, Linkname: target, Uid: os.Getuid(), Gid: os.Getgid()})
		_ = out.WriteHeader(withOp(&tar.Header{Typeflag: kind, Name: name, Linkname: link, Mode: 0o700}, op))
		parent := t.TempDir()
		must(t, os.Mkdir(parent+"/root", 0o700))
		_ = Entries(&archive, newReceiver(parent+"/root").apply)
		if entries, _ := os.ReadDir(parent); len(entries) != 1 || !entries[0].IsDir() {
			t.Errorf("the parent of the root has %v", entries)
		}
	})
}
