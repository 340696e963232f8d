package logship

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore/objectstoretest"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// inputWait is how long the downloads of these tests wait for the store.
const inputWait = 10 * time.Minute

// provide uploads everything in dir as the artifacts of a step.
func provide(t *testing.T, s *Shipper, step, dir string) (ci.Input, []ci.Artifact) {
	t.Helper()
	at := logpath.New("s3://b/c", "t", "r", step, 1, 1)
	list, err := s.Artifacts(t.Context(), at, dir, []ci.ArtifactSpec{{Name: "prefix", Paths: []string{"."}}}, nil, t.Errorf)
	if err != nil {
		t.Fatal(err)
	}
	return ci.Input{Step: step, LogPath: at.String(), Digest: logpath.ArtifactDigest(list)}, list
}

func wantFile(t *testing.T, name, text string) {
	t.Helper()
	if got, err := os.ReadFile(name); string(got) != text || err != nil {
		t.Errorf("%s has %q, %v; want %q", name, got, err, text)
	}
}

func TestInputs(t *testing.T) {
	t.Parallel()
	s := newShipper(t, objectstoretest.Memory())
	from := workspace(t, map[string]string{"lib/tool": "new", "empty": ""})
	if err := errors.Join(os.Chmod(from+"/lib/tool", 0o751|os.ModeSetuid), os.Symlink("lib/tool", from+"/bin"), os.Symlink(from+"/lib", from+"/current")); err != nil {
		t.Fatal(err)
	}
	in, _ := provide(t, s, "build", from)
	to := workspace(t, map[string]string{"lib/tool": "checked out", "other": "stays"})
	var said []string
	if _, err := s.Inputs(t.Context(), inputWait, []ci.Input{in, {Step: "skipped"}}, to, func(line string) { said = append(said, line) }); err != nil {
		t.Fatal(err)
	}
	for name, text := range map[string]string{"lib/tool": "new", "current/tool": "new", "empty": "", "other": "stays"} {
		wantFile(t, filepath.Join(to, name), text)
	}
	if info, err := os.Stat(to + "/lib/tool"); err != nil || info.Mode() != 0o751 {
		t.Errorf("lib/tool is %v, %v", info, err)
	}
	if target, err := os.Readlink(to + "/bin"); target != "lib/tool" {
		t.Errorf("bin links to %q, %v", target, err)
	}
	if !strings.Contains(said[0], "step skipped kept no artifacts") {
		t.Errorf("the log has %q", said)
	}
}

func TestInputsOfManyFiles(t *testing.T) {
	t.Parallel()
	files := map[string]string{}
	for i := range 1200 {
		files[fmt.Sprintf("d%d/%d", i%7, i)] = fmt.Sprint(i)
	}
	s, to := newShipper(t, objectstoretest.Memory()), t.TempDir()
	in, list := provide(t, s, "build", workspace(t, files))
	if !logpath.Summarized(list) {
		t.Errorf("the report lists %d files", len(list))
	}
	if _, err := s.Inputs(t.Context(), inputWait, []ci.Input{in}, to, func(string) {}); err != nil {
		t.Fatal(err)
	}
	for name, text := range files {
		wantFile(t, filepath.Join(to, name), text)
	}
}

func TestInputsRefuse(t *testing.T) {
	t.Parallel()
	b := objectstoretest.Memory()
	s := newShipper(t, b)
	one, _ := provide(t, s, "one", workspace(t, map[string]string{"d/f": "1"}))
	two, _ := provide(t, s, "two", workspace(t, map[string]string{"d/f": "2"}))
	damaged, _ := provide(t, s, "damaged", workspace(t, map[string]string{"f": "1"}))
	at, _ := logpath.Parse(damaged.LogPath)
	outside, linked := t.TempDir(), t.TempDir()
	_, err := b.Put(t.Context(), at.Artifact("prefix/f"), strings.NewReader("2"), 1, objectstore.PutOptions{})
	if err := errors.Join(err, os.Symlink(outside, linked+"/d")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		inputs    []ci.Input
		dir, want string
		kind      ci.Kind
	}{
		{[]ci.Input{one, two}, t.TempDir(), "steps one and two kept different files at d/f", ci.Invalid},
		{[]ci.Input{one}, workspace(t, map[string]string{"d": "a file"}), "in the way", ci.Invalid},
		{[]ci.Input{one}, linked, "in the way", ci.Invalid},
		{[]ci.Input{damaged}, t.TempDir(), "SHA-256", ci.Internal},
		{[]ci.Input{{Step: "one", LogPath: one.LogPath, Digest: two.Digest}}, t.TempDir(), "does not match", ci.Internal},
	} {
		if _, err := s.Inputs(t.Context(), inputWait, c.inputs, c.dir, func(string) {}); err == nil || !strings.Contains(err.Error(), c.want) || ci.KindOf(err) != c.kind {
			t.Errorf("got %v, want %v with %q", err, c.kind, c.want)
		}
	}
	if left, _ := os.ReadDir(outside); len(left) > 0 {
		t.Error("an input was written outside of the workspace")
	}
}

// breaking cuts every download of an artifact after two bytes.
type breaking struct{ Bucket }

func (b breaking) Get(ctx context.Context, key string, off, n int64) (io.ReadCloser, error) {
	body, err := b.Bucket.Get(ctx, key, off, n)
	if err != nil || !strings.Contains(key, "/artifacts/") || off >= 4 {
		return body, err
	}
	return io.NopCloser(io.MultiReader(io.LimitReader(body, 2), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
}

func TestInputsWaitAndResume(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b, to := objectstoretest.Memory(), t.TempDir()
		s := newShipper(t, b)
		in, _ := provide(t, s, "build", workspace(t, map[string]string{"f": "abcdef"}))
		s.bucket = breaking{b}
		b.Down(true)
		if _, err := s.Inputs(t.Context(), inputWait, []ci.Input{in}, to, func(string) {}); ci.KindOf(err) != ci.Unavailable {
			t.Errorf("a permanent outage gives %v", err)
		}
		time.AfterFunc(inputWait/2, func() { b.Down(false) })
		if _, err := s.Inputs(t.Context(), inputWait, []ci.Input{in}, to, func(string) {}); err != nil {
			t.Fatal(err)
		}
		wantFile(t, to+"/f", "abcdef")
	})
}

// stalling is a bucket whose answers never arrive.
type stalling struct{ Bucket }

func (stalling) Get(ctx context.Context, _ string, _, _ int64) (io.ReadCloser, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestInputsGiveUpOnASilentBucket(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		s := newShipper(t, objectstoretest.Memory())
		in, _ := provide(t, s, "build", workspace(t, map[string]string{"f": "abcdef"}))
		s.bucket = stalling{s.bucket}
		began := time.Now()
		_, err := s.Inputs(t.Context(), 20*time.Second, []ci.Input{in}, t.TempDir(), func(string) {})
		if ci.KindOf(err) != ci.Unavailable || time.Since(began) > minInputStall {
			t.Errorf("after %s: %v", time.Since(began), err)
		}
	})
}

func TestReportsAreNoInputs(t *testing.T) {
	t.Parallel()
	s, to := newShipper(t, objectstoretest.Memory()), t.TempDir()
	list, err := s.Artifacts(t.Context(), testPath, workspace(t, map[string]string{"app": "a", "junit.xml": "x"}),
		[]ci.ArtifactSpec{{Paths: []string{"app"}}, {Name: ci.ReportJUnit.ArtifactName(), Paths: []string{"junit.xml"}}}, nil, t.Errorf)
	if err == nil {
		_, err = s.Inputs(t.Context(), inputWait, []ci.Input{{Step: "s", LogPath: testPath.String(), Digest: logpath.ArtifactDigest(list)}}, to, func(string) {})
	}
	if files, _ := os.ReadDir(to); err != nil || len(files) != 1 || files[0].Name() != "app" {
		t.Errorf("restored %v, %v", files, err)
	}
}

func TestInputsKeepTheCheckoutsHistory(t *testing.T) {
	t.Parallel()
	const shallow = `git clone -q --template= --depth 1 "file://$PWD/origin" `
	const borrowed = "git clone -q --template= --shared "
	const packs = `; commit from release; git -C from -c user.name=a -c user.email=a@example.com tag -am v1 v1; git -C from tag foreign origin/other; git -C from gc -q`
	for name, c := range map[string]struct{ producer, consumer, want string }{
		"packed refs":      {borrowed + "mirror from" + packs, borrowed + "origin to", "added release second first v1"},
		"another mirror":   {borrowed + "mirror from", borrowed + "origin to", "added second first"},
		"shallow producer": {shallow + "from", borrowed + "origin to", "added second first"},
		"shallow consumer": {borrowed + "mirror from", shallow + "to", "added second"},
		"no checkout":      {shallow + "from", "mkdir to", "added second"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			run := func(script ...string) string {
				cmd := exec.CommandContext(t.Context(), "sh", "-ec", strings.Join(script, "\n"))
				cmd.Dir = dir
				cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + dir}
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%v: %s", err, out)
				}
				return strings.Join(strings.Fields(string(out)), " ")
			}
			run(`commit() { git -C $1 -c user.name=a -c user.email=a@example.com -c maintenance.auto=false commit --allow-empty -m $2; }`,
				"git init origin; commit origin first; commit origin second",
				"cp -r origin mirror; commit mirror unfetched; git -C mirror branch other; git -C mirror reset HEAD^",
				c.producer, c.consumer, "commit from added; rm -rf mirror")
			s := newShipper(t, objectstoretest.Memory())
			in, _ := provide(t, s, "build", dir+"/from")
			if _, err := s.Inputs(t.Context(), inputWait, []ci.Input{in}, dir+"/to", func(string) {}); err != nil {
				t.Fatal(err)
			}
			got := run("cd to; git fsck --no-dangling; git log --all --topo-order --format=%s; git tag")
			if got != c.want {
				t.Errorf("git prints %q, want %q", got, c.want)
			}
		})
	}
}

func TestInputWithAnUnmatchedPattern(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		other ci.ArtifactSpec
		fails bool
	}{
		"missing":          {ci.ArtifactSpec{Paths: []string{"dist"}, When: "passed"}, true},
		"an alternative":   {ci.ArtifactSpec{Paths: []string{"{dist,build.log}"}, When: "passed"}, false},
		"an exclusion":     {ci.ArtifactSpec{Paths: []string{"build.log", "!dist"}, When: "passed"}, false},
		"a report":         {ci.ArtifactSpec{Name: ci.ReportJUnit.ArtifactName(), Paths: []string{"junit.xml"}, When: "always"}, false},
		"only for failure": {ci.ArtifactSpec{Paths: []string{"core"}, When: "failed"}, false},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newShipper(t, objectstoretest.Memory())
			specs := []ci.ArtifactSpec{{Paths: []string{"build.log"}}, c.other}
			list, err := s.Artifacts(t.Context(), testPath, workspace(t, map[string]string{"build.log": "ok"}), specs, nil, func(string, ...any) {})
			if err != nil {
				t.Fatal(err)
			}
			input := ci.Input{Step: "build", LogPath: testPath.String(), Digest: logpath.ArtifactDigest(list)}
			_, err = s.Inputs(t.Context(), inputWait, []ci.Input{input}, t.TempDir(), func(string) {})
			refused := ci.KindOf(err) == ci.Invalid && strings.Contains(fmt.Sprint(err), `"dist" of step build matched no file`)
			if (err != nil) != c.fails || refused != c.fails {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestInputReplacesALinkWithoutFollowingIt(t *testing.T) {
	t.Parallel()
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	err = errors.Join(root.WriteFile("source", []byte("text"), 0o644), root.Symlink("source", "link"), root.Symlink("missing", "dangling"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"link", "dangling", "new/dir/file"} {
		out, err := createTarget(root, name)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		out.Close()
		info, err := root.Lstat(name)
		if err != nil || !info.Mode().IsRegular() || info.Size() != 0 {
			t.Errorf("%s is not an empty file: %v, %v", name, info, err)
		}
	}
}
