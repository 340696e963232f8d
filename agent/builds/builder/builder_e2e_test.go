//go:build e2e && linux

package builder

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
)

const from = "FROM " + busybox + "\n"

func TestE2EBuilder(t *testing.T) {
	cluster, other := newTestRegistry(), newTestRegistry()
	h := startHost(t, cluster, other)
	for name, test := range map[string]func(*testing.T, *testHost){
		"like docker build": testLikeDockerBuild, "failures": testFailures, "secrets": testSecrets, "moved base": testMovedBase,
		"concurrent": testConcurrent, "trust levels": testTrustLevels, "LFS pointers": testPointers, "newer syntax": testNewerSyntax,
		"other registry": func(t *testing.T, h *testHost) { testOtherRegistry(t, h, other) },
		"second host":    func(t *testing.T, h *testHost) { testSecondHost(t, h, startHost(t, cluster, other)) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(t, h)
		})
	}
}

func testLikeDockerBuild(t *testing.T, h *testHost) {
	job := newJob(t, map[string]string{
		"docker/app.Dockerfile": "FROM " + busybox + " AS app\nARG ODD\nENV ODD=$ODD\nCOPY . /src\nCOPY link/ /linked/\nCOPY größe /\n" +
			"FROM app\nRUN false\n",
		"docker/app.Dockerfile.dockerignore": "**/*.log\n!keep.log\nbuild\n!build/out/app\n",
		"app/.dockerignore":                  "*\n",
		"app/keep.log":                       "", "app/drop.log": "", "app/build/tmp": "", "app/build/out/app": "1", "app/größe": "2",
		"app/lib/a b.txt": "3", "app/lib/deep.log": "", "app/run.sh": "", "app/big": strings.Repeat("0123456789", 300_000),
	})
	dir, odd := filepath.Join(job.Workspace, "app"), "a b&c=d+%20\"é\n$HOME"
	if err := errors.Join(
		os.Symlink("lib", dir+"/link"), os.Symlink("/etc/passwd", dir+"/absolute"), os.Symlink("nowhere", dir+"/dangling"),
		os.Chmod(dir+"/run.sh", 0o750), os.Chown(dir+"/run.sh", 1234, 1234), os.Link(dir+"/big", dir+"/hard"), os.Mkdir(dir+"/empty", 0o700),
	); err != nil {
		t.Fatal(err)
	}
	job.Build.Context, job.Build.Dockerfile, job.Build.Target = "app", "../docker/app.Dockerfile", "app"
	job.Build.Args = map[string]string{"ODD": odd}
	const list = `echo "$ODD"; find /src /linked /größe | sort |
		while read -r f; do stat -c '%N %a %u:%g %F' "$f"; done; md5sum /src/big /src/hard`
	got := h.sh(t, h.build(t, job), list)
	h.docker(t, "build", "--no-cache", "-t", "baseline", "--target=app", "--build-arg", "ODD="+odd, "-f", dir+"/../docker/app.Dockerfile", dir)
	want := h.docker(t, "run", "--rm", "--network=none", "baseline", "sh", "-c", list)
	if got != want || !strings.Contains(got, "/src/build/out/app") || strings.Contains(got, "drop.log") || !strings.HasPrefix(got, odd) {
		t.Errorf("the builder's image has\n%s\nand that of docker build\n%s", got, want)
	}
}

func testFailures(t *testing.T, h *testHost) {
	for dockerfile, want := range map[string]string{
		from + "ARG N=3\n# comment\nRUN echo first && \\\n  echo last >&2 && exit $N\nRUN true\n": `^Dockerfile:4: RUN echo first ` +
			`&& echo last >&2 && exit \$N: exit code 3(\n  first|\n  last){2}$`,
		from + "COPY here /\nCOPY absent /\n":                      `^Dockerfile:3: COPY absent /: "/absent".* not found.*\.dockerignore$`,
		from + "\nRNU make\n":                                      `^Dockerfile:3: RNU make: unknown instruction: RNU`,
		from + "RUN --mount=type=secret,id=npm,required true\n":    `^Dockerfile:2: RUN .*\n.*secret npm, which build.secrets does not list`,
		"\nFROM " + ci.RegistryHost + "/shop/absent:1\nCMD [\"\"]": `^Dockerfile:2: FROM registry.slipway.internal/shop/absent:1: .*not found`,
		"": `^Dockerfile: .*empty`,
	} {
		r := h.try(t, newJob(t, map[string]string{"Dockerfile": dockerfile, "here": ""}))
		if r.err == nil || !regexp.MustCompile(want).MatchString(r.err.Error()) {
			t.Errorf("%q: got %v, want %s\n%s", dockerfile, r.err, want, r.log)
		}
	}
}

// An engine either knows the syntax, or the error says how to get it.
func testNewerSyntax(t *testing.T, h *testHost) {
	for name, text := range map[string]string{
		"script": "RUN <<EOF\necho a\nEOF\n", "file": "COPY <<EOF /a\nsome text\nEOF\n", "link": "COPY --link Dockerfile /\n",
	} {
		r := h.try(t, newJob(t, map[string]string{"Dockerfile": from + text}))
		if r.err != nil && !strings.Contains(r.err.Error(), "# syntax=docker/dockerfile:1") {
			t.Errorf("%s: %v", name, r.err)
		}
	}
}

func testPointers(t *testing.T, h *testHost) {
	pointer := "version https://git-lfs.github.com/spec/v1\noid sha256:" + strings.Repeat("a", 64) + "\nsize 8\n"
	job := newJob(t, map[string]string{"www/logo.png": pointer, "www/index.html": ""})
	for _, c := range []struct {
		name, copied, ignored, allow string
		fails, warns                 bool
	}{
		{name: "allowed", copied: ".", allow: "1", warns: true},
		{name: "cached", copied: ".", fails: true},
		{name: "pattern", copied: "www/*.png", fails: true},
		{name: "ignored", copied: ".", ignored: "**/*.png"},
		{name: "not copied", copied: "www/index.html"},
	} {
		writeFiles(t, job.Workspace, map[string]string{"Dockerfile": from + "COPY " + c.copied + " /app/\n", ".dockerignore": c.ignored})
		job.Build.Args = map[string]string{allowPointersArg: c.allow}
		r := h.try(t, job)
		const finding = "content of www/logo.png; remove `lfs: false`"
		named := strings.Contains(fmt.Sprint(r.err), finding)
		if (r.err != nil) != c.fails || named != c.fails || strings.Contains(r.log, finding) != c.warns {
			t.Errorf("%s: %v\n%s", c.name, r.err, r.log)
		}
	}
}

func testSecrets(t *testing.T, h *testHost) {
	const value, proxy = "canary-7d1f0b6c8e2a", "http://user:canary-proxy@127.0.0.1:1"
	job := newJob(t, map[string]string{
		"Dockerfile": from + "RUN --mount=type=secret,id=npm-token wc -c < /run/secrets/npm-token > /size; echo ${#HTTP_PROXY} >> /size\n" +
			"COPY . /src\nEXPOSE 8080 53/udp 443\n",
		".git/HEAD": "",
	})
	secrets := t.TempDir()
	writeFiles(t, secrets, map[string]string{"0": value})
	job.Secrets, job.Proxies = map[string]string{"npm-token": secrets + "/0"}, map[string]string{"HTTP_PROXY": proxy}
	r := h.build(t, job)
	if got, want := h.sh(t, r, "cat /size; ls -A /src"), fmt.Sprintf("%d\n%d\nDockerfile\n", len(value), len(proxy)); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if strings.Contains(r.log+h.docker(t, "save", endpoint+"/shop/"+job.Build.Name+":last-member"), "canary") {
		t.Error("the image or the log has a secret")
	}
	if ports := r.outputs[ci.BuildOutputPorts]; ports != "443,8080" {
		t.Errorf("ports %s", ports)
	}
}

// The engine also has the old base under its tag, and one of the bases is in no registry.
func testMovedBase(t *testing.T, h *testHost) {
	base := newJob(t, map[string]string{"Dockerfile": from + "COPY version /\n"})
	name := ci.RegistryHost + "/shop/" + base.Build.Name
	base.Build.Push = []string{name + ":stable"}
	plain := newJob(t, map[string]string{"Dockerfile": "ARG BASE\nFROM ${BASE}:stable\nENV NAME=" + name + "\n"})
	plain.Build.Args = map[string]string{"BASE": name}
	mixed := newJob(t, map[string]string{"Dockerfile": "FROM " + name + ":stable AS base\n" + from + "COPY --from=base /version /\n"})
	for _, version := range []string{"1", "2"} {
		writeFiles(t, base.Workspace, map[string]string{"version": version})
		ref := h.build(t, base).ref()
		r := h.build(t, plain)
		if got := h.sh(t, r, "cat /version; echo $NAME"); got != version+name+"\n" || r.outputs[ci.BuildOutputBases] != ref {
			t.Errorf("version %s: got %q from %s, want %s", version, got, r.outputs[ci.BuildOutputBases], ref)
		}
		if r = h.build(t, mixed); !strings.Contains(r.outputs[ci.BuildOutputBases], ref) {
			t.Errorf("version %s beside a local base: built from %s, want %s\n%s", version, r.outputs[ci.BuildOutputBases], ref, r.log)
		}
		if version == "1" {
			local := strings.Replace(name, ci.RegistryHost, endpoint, 1) + ":stable"
			h.docker(t, "--config", loginConfig(t), "pull", local)
		}
	}
}

func testConcurrent(t *testing.T, h *testHost) {
	results := make([]result, 3)
	var builds sync.WaitGroup
	for i := range results {
		job := newJob(t, map[string]string{"Dockerfile": from + "COPY n /\n", "n": fmt.Sprint(i)})
		job.Build.Name = "concurrent"
		builds.Go(func() { results[i] = h.try(t, job) })
	}
	builds.Wait()
	for i, r := range results {
		if r.err != nil {
			t.Fatal(r.err, r.log)
		}
		_, digest, _ := strings.Cut(r.ref(), "@")
		h.docker(t, "--config", loginConfig(t), "pull", endpoint+"/shop/concurrent@"+digest)
		if got := h.sh(t, r, "cat /n"); got != fmt.Sprint(i) {
			t.Errorf("build %d reported the image of build %s", i, got)
		}
	}
}

func testTrustLevels(t *testing.T, h *testHost) {
	job := newJob(t, map[string]string{"Dockerfile": from + "ARG WHO\nRUN --mount=type=cache,target=/c touch /c/$WHO; echo saw $(ls /c)\n"})
	for _, c := range []struct {
		trust     ci.Trust
		who, want string
	}{{ci.TrustMember, "a", "saw a\n"}, {ci.TrustProtected, "b", "saw b\n"}, {ci.TrustMember, "c", "saw a c\n"}} {
		job.Trust, job.Build.Args = c.trust, map[string]string{"WHO": c.who}
		if r := h.build(t, job); !strings.Contains(r.log, c.want) {
			t.Errorf("a %s build: want %q in\n%s", c.trust, c.want, r.log)
		}
	}
}

func testOtherRegistry(t *testing.T, h *testHost, other *testRegistry) {
	job := newJob(t, map[string]string{"Dockerfile": from + "COPY Dockerfile /other\n"})
	job.Build.Push = []string{external + "/acme/api:1"}
	if r := h.try(t, job); r.err == nil || !strings.Contains(r.err.Error(), "registry_auth") || strings.Contains(r.log, "retrying") {
		t.Errorf("without a login: %v\n%s", r.err, r.log)
	}
	job.Logins = append(job.Logins, ci.RegistryLogin{Registry: external, Username: "robot", Password: "right"})
	other.failures.Store(1)
	_, digest, _ := strings.Cut(h.build(t, job).ref(), "@")
	user := newJob(t, map[string]string{"Dockerfile": "FROM " + external + "/acme/api:1\nCOPY Dockerfile /\n"})
	user.Logins = job.Logins
	if got := h.build(t, user).outputs[ci.BuildOutputBases]; got != external+"/acme/api@"+digest {
		t.Errorf("the other registry has %s, want %s", got, digest)
	}
}

// Each RUN writes random bytes, so a layer that is built again differs.
func testSecondHost(t *testing.T, first, second *testHost) {
	const random = "head -c 16 /dev/urandom | md5sum"
	job := newJob(t, map[string]string{
		"Dockerfile": "FROM " + busybox + " AS build\nCOPY lock /\nRUN " + random + " > /deps\nCOPY . /src\n" +
			from + "RUN " + random + " > /runtime\nCOPY --from=build /deps /src/main /\n",
		"lock": "1", "main": "1",
	})
	job.Trust = ci.TrustProtected
	original := first.build(t, job)
	want := first.sh(t, original, "cat /deps /runtime")
	for i, h := range []*testHost{first, second, second} {
		if r := h.build(t, job); r.ref() != original.ref() || !strings.Contains(r.log, "CACHED") {
			t.Errorf("build %d of the same source gave %s, want %s\n%s", i, r.ref(), original.ref(), r.log)
		}
	}
	writeFiles(t, job.Workspace, map[string]string{"main": "2"})
	r := second.build(t, job)
	if got := second.sh(t, r, "cat /deps /runtime /main"); got != want+"2" || strings.Contains(r.log, "saving stage") {
		t.Errorf("after a change, the second host built %q, want %q\n%s", got, want+"2", r.log)
	}
}

// BenchmarkCachedBuild alternates the builder, which also pushes, with docker build alone and with docker build and push.
func BenchmarkCachedBuild(b *testing.B) {
	h := startHost(b, newTestRegistry(), newTestRegistry())
	files := map[string]string{
		"Dockerfile": "FROM " + busybox + " AS build\nCOPY lock /\nRUN cp /lock /deps\nCOPY . /src\nRUN cat /src/lib/* > /app\n" +
			from + "COPY --from=build /app /\n",
		"lock": "1",
	}
	for i := range 500 {
		files[fmt.Sprint("lib/", i)] = strings.Repeat("x", 4000)
	}
	job := newJob(b, files)
	config := loginConfig(b)
	var ours, build, push time.Duration
	round := func() {
		timed := func(total *time.Duration, f func()) {
			began := time.Now()
			f()
			*total += time.Since(began)
		}
		timed(&ours, func() { h.build(b, job) })
		timed(&build, func() { h.docker(b, "build", "-t", endpoint+"/baseline", job.Workspace) })
		timed(&push, func() { h.docker(b, "--config", config, "push", endpoint+"/baseline") })
	}
	round()
	ours, build, push = 0, 0, 0
	for b.Loop() {
		round()
	}
	b.ReportMetric(ours.Seconds()*1000/float64(b.N), "builder-ms")
	b.ReportMetric(build.Seconds()*1000/float64(b.N), "docker-build-ms")
	b.ReportMetric(ours.Seconds()/build.Seconds(), "x-build")
	b.ReportMetric(ours.Seconds()/(build+push).Seconds(), "x-build-and-push")
}
