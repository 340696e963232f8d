package dockerproxy

import (
	"encoding/json"
	"os/exec"
	"strings"
	"testing"
	"time"
)

// BenchmarkRun measures what the proxy adds to a `docker run`. Both paths alternate, so
// that a noisy machine affects both.
func BenchmarkRun(b *testing.B) {
	bed := live(b)
	var took [2]time.Duration // direct, proxied
	for i := range b.N {
		runs := [2]*exec.Cmd{
			exec.Command("docker", "run", "--rm", testImage, "true"),
			bed.command("docker", "run", "--rm", testImage, "true"),
		}
		for _, way := range []int{i % 2, 1 - i%2} { // neither is always second
			begin := time.Now()
			bed.output(runs[way])
			took[way] += time.Since(begin)
		}
	}
	b.ReportMetric(float64(took[0].Milliseconds())/float64(b.N), "direct-ms/op")
	b.ReportMetric(float64(took[1].Milliseconds())/float64(b.N), "proxied-ms/op")
}

// BenchmarkCreate is what the proxy adds to the one request that it reads: creating a
// container, in turn directly and through the proxy.
func BenchmarkCreate(b *testing.B) {
	bed := live(b)
	direct := *bed
	direct.Socket = "/var/run/docker.sock"
	var floor, through time.Duration
	for range b.N {
		floor += createAndRemove(b, &direct)
		through += createAndRemove(b, bed)
	}
	b.ReportMetric(float64(floor.Microseconds())/float64(b.N), "direct-us/op")
	b.ReportMetric(float64(through.Microseconds())/float64(b.N), "proxied-us/op")
}

func createAndRemove(b *testing.B, bed *fixture) time.Duration {
	b.Helper()
	begin := time.Now()
	status, answer := bed.send("POST", "/v1.41/containers/create", `{"Image":"`+testImage+`","Cmd":["true"],"HostConfig":{}}`)
	took := time.Since(begin)
	var made struct{ ID string }
	if err := json.Unmarshal([]byte(answer), &made); err != nil || status != 201 {
		b.Fatalf("create: %d %s %v", status, answer, err)
	}
	if status, answer := bed.send("DELETE", "/v1.41/containers/"+made.ID, ""); status != 204 {
		b.Fatalf("remove: %d %s", status, answer)
	}
	return took
}

// BenchmarkRequest leaves the engine's own work out: the requests of a `docker run` to a fake that responds
// immediately, directly and through the proxy.
func BenchmarkRequest(b *testing.B) {
	proxied, f := faked(b, Config{})
	direct := *proxied
	direct.Socket = strings.TrimPrefix(proxied.Proxy.address, "unix://")
	series := func(to *fixture) time.Duration {
		begin := time.Now()
		for _, target := range []string{"/_ping", "/containers/create", "/containers/x/attach", "/containers/x/wait", "/containers/x/start", "/containers/x"} {
			to.send("POST", target, `{"Image":"a","HostConfig":{}}`)
		}
		return time.Since(begin)
	}
	var floor, through time.Duration
	for range b.N {
		floor += series(&direct)
		through += series(proxied)
		f.last()
	}
	b.ReportMetric(float64(floor.Microseconds())/float64(b.N), "direct-us/run")
	b.ReportMetric(float64(through.Microseconds())/float64(b.N), "proxied-us/run")
}
