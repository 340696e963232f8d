//go:build e2e && linux

package builder

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

//test:long
func TestE2EBuilderCaches(t *testing.T) {
	cluster := newTestRegistry()
	first := startHost(t, cluster, newTestRegistry())
	second := startHost(t, cluster, newTestRegistry())
	t.Run("no cache", func(t *testing.T) { testNoCache(t, first, second) })
	t.Run("several caches", func(t *testing.T) { testSeveralCaches(t, first, second) })
	t.Run("no cache during another build", func(t *testing.T) { testOvertakenBuild(t, first, second) })
	t.Run("earlier version", func(t *testing.T) { testEarlierVersion(t, first, second) })
	t.Run("same size and time", func(t *testing.T) { testSameSizeAndTime(t, first) })
	t.Run("copy over a file of the same size and time", func(t *testing.T) { testCopyOverSameSizeAndTime(t, first) })
}

// randomJob returns a job with two stages, whose RUN instructions write other bytes each time that they run.
func randomJob(t *testing.T) buildjob.Job {
	random := "RUN head -c 16 /dev/urandom | md5sum | cut -c1-32 >"
	return newJob(t, map[string]string{
		"Dockerfile": "FROM " + busybox + " AS build\nCOPY lock /\n" + random + "/deps\nCOPY . /src\n" +
			from + "COPY lock /other\n" + random + "/runtime\nCOPY --from=build /deps /src/main /\n",
		"lock": t.Name(), "main": "0",
	})
}

const showRandom = "cat /deps /runtime"

// randomBytes builds a version of a randomJob's source, and returns a line for each RUN.
func (h *testHost) randomBytes(t *testing.T, job buildjob.Job, version string) string {
	t.Helper()
	writeFiles(t, job.Workspace, map[string]string{"main": version})
	r := h.build(t, job)
	t.Log(r.log)
	return h.sh(t, r, showRandom)
}

func wantRebuilt(t *testing.T, got, stale string) {
	t.Helper()
	for line := range strings.Lines(stale) {
		if strings.Contains(got, line) {
			t.Errorf("the image has a stale layer: %q after %q", got, stale)
		}
	}
}

func testNoCache(t *testing.T, first, second *testHost) {
	job := randomJob(t)
	job.Trust = ci.TrustProtected
	stale := second.randomBytes(t, job, "1")
	first.randomBytes(t, job, "2")
	job.NoCache = true
	fresh := first.randomBytes(t, job, "3")
	wantRebuilt(t, fresh, stale)
	job.NoCache = false
	for _, c := range []struct {
		name    string
		host    *testHost
		trust   ci.Trust
		version string
	}{
		{"same source", first, ci.TrustProtected, "3"},
		{"source whose stale layers this host has", first, ci.TrustProtected, "2"},
		{"source whose stale layers another host has", second, ci.TrustProtected, "1"},
		{"branch", second, ci.TrustMember, "4"},
	} {
		job.Trust = c.trust
		got := c.host.randomBytes(t, job, c.version)
		if got != fresh {
			t.Errorf("%s: got %q, want %q; the stale layers have %q", c.name, got, fresh, stale)
		}
	}
	job.NoCache = true
	wantRebuilt(t, first.randomBytes(t, job, "4"), fresh)
	job.NoCache = false
	job.Trust = ci.TrustProtected
	if first.randomBytes(t, job, "5") != fresh {
		t.Error("a branch has replaced the protected cache")
	}
}

// BuildKit chooses at random among imported caches that describe the same instruction, so one build proves little.
func testSeveralCaches(t *testing.T, first, second *testHost) {
	job := randomJob(t)
	job.Trust = ci.TrustProtected
	want := first.randomBytes(t, job, "0")
	// A member leaves the protected caches as they are. Docker 20.10 omits imported layers from the cache that it exports.
	job.Trust = ci.TrustMember
	for i := range 5 {
		for id := range strings.FieldsSeq(second.docker(t, "images", "--quiet", endpoint+"/shop/"+job.Build.Name)) {
			_ = second.command("rmi", "--force", id).Run() // an ID can be listed twice
		}
		second.docker(t, "system", "prune", "--force")
		second.docker(t, "builder", "prune", "--all", "--force")
		got := second.randomBytes(t, job, strconv.Itoa(i+1))
		if got != want {
			t.Fatalf("build %d has repeated an instruction: got %q, want %q", i+1, got, want)
		}
	}
}

// logHook calls a function at a build's first progress line, when it has chosen its caches.
type logHook struct{ call func() }

func (l *logHook) Write(line []byte) (int, error) {
	if l.call != nil && strings.HasPrefix(string(line), "#") {
		l.call()
		l.call = nil
	}
	return len(line), nil
}

func testOvertakenBuild(t *testing.T, first, second *testHost) {
	job := randomJob(t)
	uncached := job
	uncached.NoCache = true
	var fresh string
	_, err := run(t.Context(), second.assign(job), &logHook{func() { fresh = first.sh(t, first.build(t, uncached), showRandom) }})
	if err != nil {
		t.Fatal(err)
	}
	got := second.randomBytes(t, job, "1")
	if got != fresh {
		t.Errorf("got %q, want %q", got, fresh)
	}
}

func testEarlierVersion(t *testing.T, first, second *testHost) {
	job := randomJob(t)
	path := "shop/" + job.Build.Name
	repository := endpoint + "/" + path
	// This leaves what a builder without generations did.
	pushUnlabeled := func() {
		for tag, target := range map[string]string{"cache-member": "", "cache-member-build": "build", "cache-member-renamed": "build"} {
			first.docker(t, "build", "--build-arg=BUILDKIT_INLINE_CACHE=1", "--target="+target, "-t", repository+":"+tag, job.Workspace)
			first.docker(t, "--config", loginConfig(t), "push", repository+":"+tag)
		}
		first.docker(t, "tag", repository+":cache-member", repository+":last-member")
	}
	pushUnlabeled()
	stale := first.docker(t, "run", "--rm", "--network=none", repository+":cache-member", "sh", "-c", showRandom)
	registry := newClusterRegistry(first.assign(job))
	// The second build finds its caches overwritten, and the third runs on the engine that has the stale layers.
	for _, h := range []*testHost{second, second, first} {
		pushUnlabeled()
		wantRebuilt(t, h.randomBytes(t, job, "0"), stale)
		_, err := registry.manifest(t.Context(), path, "cache-member-renamed")
		if !errors.Is(err, errNotFound) {
			t.Errorf("the cache of a former stage still holds quota: %v", err)
		}
		for _, tag := range []string{"cache-member", "cache-member-build"} {
			c, err := (&builder{registry: registry, path: path}).readCache(t.Context(), tag)
			if err != nil || c.generation == unlabeled {
				t.Errorf("%s was not replaced: %v", tag, err)
			}
		}
	}
}

// A checkout writes many files within one tick of the kernel's clock.
func testCopyOverSameSizeAndTime(t *testing.T, h *testHost) {
	job := newJob(t, map[string]string{"Dockerfile": from + "COPY test /setting\nCOPY prod /setting\n", "test": "test", "prod": "prod"})
	for _, name := range []string{"test", "prod"} {
		err := os.Chtimes(filepath.Join(job.Workspace, name), time.Time{}, time.Unix(1_600_000_000, 4_000_000))
		if err != nil {
			t.Fatal(err)
		}
	}
	got := h.sh(t, h.build(t, job), "cat /setting")
	if got != "prod" {
		t.Errorf("got %q, want the second file", got)
	}
}

// On a file system that stores whole seconds, two checkouts can have the same times.
func testSameSizeAndTime(t *testing.T, h *testHost) {
	job := newJob(t, map[string]string{"Dockerfile": from + "COPY setting /\n"})
	for _, text := range []string{"test", "prod"} {
		writeFiles(t, job.Workspace, map[string]string{"setting": text})
		err := os.Chtimes(filepath.Join(job.Workspace, "setting"), time.Time{}, time.Unix(1_600_000_000, 0))
		if err != nil {
			t.Fatal(err)
		}
		got := h.sh(t, h.build(t, job), "cat /setting; stat -c %Y /setting")
		if got != text+"1600000000\n" {
			t.Errorf("got %q, want %s and the file's time", got, text)
		}
	}
}
