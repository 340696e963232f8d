//go:build e2e

package e2e

import (
	"fmt"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/needs"
)

// BenchmarkPrivateEngineBuild alternates one cached build on a running private engine, through a
// step's socket, and on the host's engine. The goal is a ratio of the medians of at most 1.3.
func BenchmarkPrivateEngineBuild(b *testing.B) {
	needs.Root(b)
	needs.Image(b, busybox)
	f := startFleet(b)
	b.Cleanup(func() { f.stop() })
	script := "docker save " + busybox + ` >image.tar; DOCKER_HOST=$private docker load -i image.tar; echo "socket $private"`
	r := f.submit(fmt.Sprintf("timeout: 1h\nsteps:\n- { id: s, executor: process, docker: private, run: %q }\n",
		"private=$DOCKER_HOST; unset DOCKER_HOST; "+script+waitForSignal))
	f.awaitSignalPoint(r.ID, "s")
	private := regexp.MustCompile(`(?m)^socket (\S+)$`).FindStringSubmatch(f.rawLog(r.ID + "/s"))[1]

	files := map[string]string{
		"Dockerfile": "FROM " + busybox + " AS build\nCOPY lock /\nRUN cp /lock /deps\nCOPY . /src\nRUN cat /src/lib/* > /app\n" +
			"FROM " + busybox + "\nCOPY --from=build /app /\n",
		"lock": f.cluster,
	}
	for i := range 500 {
		files[fmt.Sprint("lib/", i)] = strings.Repeat("x", 4000)
	}
	dir, tag := &repo{f, f.path("bench")}, "slipway-test/bench:"+strings.ToLower(f.cluster)
	dir.write(files)
	b.Cleanup(func() { docker(b, "image", "rm", tag) })
	timed := func(env ...string) float64 {
		// Debian's client uses BuildKit without a plugin.
		build := exec.Command("/usr/bin/docker", "build", "--tag", tag, ".")
		build.Dir, build.Env = dir.dir, f.environ(append(env, "DOCKER_BUILDKIT=1")...)
		began := time.Now()
		if out, err := build.CombinedOutput(); err != nil {
			b.Fatalf("%v\n%s", err, out)
		}
		return time.Since(began).Seconds() * 1000
	}
	timed("DOCKER_HOST=" + private)
	timed()
	var ours, hosts []float64
	for b.Loop() {
		ours, hosts = append(ours, timed("DOCKER_HOST="+private)), append(hosts, timed())
	}
	slices.Sort(ours)
	slices.Sort(hosts)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ours[len(ours)/2], "private-ms")
	b.ReportMetric(hosts[len(ours)/2], "host-ms")
	b.ReportMetric(ours[len(ours)/2]/hosts[len(ours)/2], "ratio")
}
