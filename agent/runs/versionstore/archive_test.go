package versionstore

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/klauspost/compress/zstd"
)

// releasedArchive has no manifest, like those before 0.7.0.
func releasedArchive(t *testing.T, entries ...tar.Header) *bytes.Buffer {
	var object bytes.Buffer
	compressed, err := zstd.NewWriter(&object, zstd.WithEncoderConcurrency(1))
	must(t, err)
	mac := sha256.New()
	out := tar.NewWriter(io.MultiWriter(compressed, mac))
	for _, h := range entries {
		must(t, out.WriteHeader(&h))
		_, err = out.Write(make([]byte, h.Size))
		must(t, err)
	}
	must(t, out.WriteHeader(&tar.Header{Name: signatureName, Size: sha256.Size}))
	_, err = out.Write(mac.Sum(nil))
	must(t, err, out.Close(), compressed.Close())
	return &object
}

func (h host) importSmall(body io.Reader) (Version, error) {
	v, _, err := h.Import(h.t.Context(), Archive{Body: body, MAC: sha256.New(), Limit: 100, Like: Empty, Prefill: h.copy})
	return v, err
}

func TestReleasedArchiveOpens(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	v, err := h.importSmall(releasedArchive(t,
		tar.Header{Name: "data/d", Typeflag: tar.TypeDir, Mode: 0o555}, tar.Header{Name: "data/d/f", Size: 3, Mode: 0o4755},
		tar.Header{Name: "data/d.hard", Typeflag: tar.TypeLink, Linkname: "data/d/f"},
		tar.Header{Name: "data/soft", Typeflag: tar.TypeSymlink, Linkname: "d"},
	))
	must(t, err)
	h.change(v.ID, "reader", `test soft/f -ef d.hard; test "$(stat -c '%a %s' d/f)" = '755 3'`)
}

func TestTimesOfAFastClockStayDistinct(t *testing.T) {
	t.Parallel()
	ahead, h := newHost(t), newHost(t)
	id := ahead.change(Empty, "w", "echo 1 >a; echo 2 >b; touch -d '1 hour' a; touch -d '2 hours' b")
	h.receive(ahead, id, Empty)
	h.change(id, "reader", `test "$(stat -c %y a)" != "$(stat -c %y b)"; sleep 0.02; touch now; test now -nt a; test now -nt b`)
}

func TestTarReadsAnArchive(t *testing.T) {
	t.Parallel()
	h := newHost(t)
	id := h.change(Empty, "w", "mkdir d; seq 100000 >d/f; ln d/f hard; ln -s d soft")
	want := h.tree(true)
	plain, err := zstd.NewReader(h.export(id))
	must(t, err)
	defer plain.Close()
	must(t, h.Checkout(t.Context(), Empty, h.copy))
	cmd := exec.CommandContext(t.Context(), "tar", "-xp", "-C", h.copy, "--strip-components=1", "data")
	cmd.Stdin = plain
	must(t, cmd.Run())
	diff := cmp.Diff(want, h.tree(true))
	if diff != "" {
		t.Error(diff)
	}
}

func TestImportStaysInsideTheCopy(t *testing.T) {
	t.Parallel()
	outside := newHost(t)
	outside.change(Empty, "w", "echo kept >f")
	before := outside.tree(true)
	link := tar.Header{Name: "data/l", Typeflag: tar.TypeSymlink, Linkname: outside.copy}
	for name, entries := range map[string][]tar.Header{
		"parent":            {{Name: "data/../new"}},
		"absolute":          {{Name: "data/" + outside.copy + "/new"}},
		"through a link":    {link, {Name: "data/l/new"}},
		"over a link":       {{Name: "data/l", Typeflag: tar.TypeSymlink, Linkname: outside.copy + "/f"}, {Name: "data/l"}},
		"hard link":         {link, {Name: "data/m", Typeflag: tar.TypeLink, Linkname: "data/l/f"}},
		"directory on link": {link, {Name: "data/l", Typeflag: tar.TypeDir}},
		"device":            {{Name: "data/null", Typeflag: tar.TypeChar}},
		"too large":         {{Name: "data/big", Size: 101}},
	} {
		h := newHost(t)
		_, err := h.importSmall(releasedArchive(t, entries...))
		left, _ := os.ReadDir(h.Dir)
		if err == nil || strings.Contains(err.Error(), "signature") || len(left) > 0 {
			t.Errorf("%s: got %v and the files %v, want the entry refused", name, err, left)
		}
	}
	diff := cmp.Diff(before, outside.tree(true))
	if diff != "" {
		t.Errorf("the directory outside has changed: %s", diff)
	}
}

// An archive that was tampered with is refused, or still gives the signed files.
func FuzzImport(f *testing.F) {
	source := newHost(f)
	id := source.change(Empty, "w", "mkdir d; echo 1 >d/f; ln d/f hard; ln -s d soft")
	want := source.tree(true)
	plain, err := zstd.DecodeTo(nil, source.export(id).Bytes())
	must(f, err)
	f.Add(uint(0), []byte{})
	f.Add(uint(bytes.Index(plain, []byte(id))), []byte("000000"))
	f.Fuzz(func(t *testing.T, at uint, patch []byte) {
		tampered := bytes.Clone(plain)
		copy(tampered[at%uint(len(plain)):], patch)
		h := newHost(t)
		v, err := h.importSmall(bytes.NewReader(zstd.EncodeTo(nil, tampered)))
		if err == nil {
			h.expect(v.ID, want, true)
		}
	})
}

func TestDeltaNeedsItsBase(t *testing.T) {
	t.Parallel()
	from, to := newHost(t), newHost(t)
	base := from.change(Empty, "install", "head -c 500000 /dev/urandom >large; ln large hard; echo 1 >edited; echo 1 >deleted")
	to.receive(from, base, Empty)
	id := from.change(base, "lint", "echo 2 >edited; rm deleted; echo 3 >new; chmod 700 large")
	var delta bytes.Buffer
	must(t, from.Export(t.Context(), &delta, Selection{ID: id, Base: base}, sha256.New()))
	if delta.Len() > 5000 {
		t.Errorf("the delta has %d bytes", delta.Len())
	}
	for _, like := range []string{Empty, to.change(base, "other", "echo 4 >>large"), base} {
		_, _, err := to.Import(t.Context(), Archive{Body: bytes.NewReader(delta.Bytes()), MAC: sha256.New(), Limit: 1 << 30, Like: like, Prefill: to.copy})
		if (err == nil) != (like == base) {
			t.Errorf("a delta of %s, applied to %s, gives %v", base, like, err)
		}
	}
	to.expect(id, from.tree(true), true)
}
