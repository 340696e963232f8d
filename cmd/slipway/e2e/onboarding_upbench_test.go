//go:build e2e

package e2e

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// BenchmarkUp compares `slipway up` after a one-line change with docker build, push and run plus
// the health wait. Both use the default health check. The goal is a ratio of the medians of at most 1.2.
func BenchmarkUp(b *testing.B) {
	const healthWait = 2 * time.Second // the default healthy_after
	needs.Image(b, busybox)
	f := startFleet(b)
	b.Cleanup(func() { f.terminate() })
	dir, rest := &repo{f, f.path("bench")}, pageDockerfile+"RUN md5sum /www/index.html > /www/sum\nEXPOSE 8080\n"
	dir.write(map[string]string{"Dockerfile": "FROM " + f.pushBusybox("default") + rest, "Dockerfile.plain": "FROM " + busybox + rest})
	client, changes := "docker", 0
	if exec.Command(client, "buildx", "version").Run() != nil {
		client = "/usr/bin/docker" // Debian's client uses BuildKit without that plugin
	}
	timed := func(deploy func()) float64 {
		changes++
		dir.write(map[string]string{"index.html": fmt.Sprint(f.cluster, changes)})
		began := time.Now()
		deploy()
		return time.Since(began).Seconds()
	}
	up := func() {
		if r := f.in(dir.dir, "up"); r.code != 0 {
			b.Fatal(r)
		}
	}
	plain := func() {
		tag := fmt.Sprintf("%s/plain:%d", f.Registry, changes)
		build := exec.Command(client, "build", "--file", "Dockerfile.plain", "--tag", tag, ".")
		build.Dir, build.Env = dir.dir, f.environ("DOCKER_BUILDKIT=1")
		if out, err := build.CombinedOutput(); err != nil {
			b.Fatalf("%v\n%s", err, out)
		}
		docker(b, "push", tag)
		container := strings.TrimSpace(docker(b, "run", "--detach", "--publish", "127.0.0.1::8080", tag))
		b.Cleanup(func() { docker(b, "rm", "--force", container); docker(b, "image", "rm", tag) })
	}
	timed(up)
	timed(plain)
	var ours, theirs []float64
	for b.Loop() {
		ours, theirs = append(ours, timed(up)), append(theirs, timed(plain)+healthWait.Seconds())
	}
	slices.Sort(ours)
	slices.Sort(theirs)
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(ours[len(ours)/2], "up-s")
	b.ReportMetric(theirs[len(ours)/2], "docker-s")
	b.ReportMetric(ours[len(ours)/2]/theirs[len(ours)/2], "ratio")
}
