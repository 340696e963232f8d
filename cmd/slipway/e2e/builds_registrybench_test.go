//go:build e2e

package e2e

import (
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/types"

	"github.com/slipway-ci/slipway/internal/base/freeport"
	"github.com/slipway-ci/slipway/shared/needs"
)

var registrySize = flag.Int64("registry.size", 1<<30, "bytes in the image of BenchmarkRegistry")

// BenchmarkRegistry pushes and pulls a 1 GiB image, beside Debian's docker-registry on the same
// S3 server and on a directory. The client "http" does almost no work of its own.
func BenchmarkRegistry(b *testing.B) {
	program := needs.Program(b, "docker-registry")
	f := startFleet(b, withFlags("--no-docker"))
	s3 := f.embedded()
	repositories := []string{
		f.apiHost() + "/default/bench",
		startDistribution(f, program, "s3", fmt.Sprintf(
			"s3: {regionendpoint: %q, region: us-east-1, bucket: %s, accesskey: %q, secretkey: %q, rootdirectory: /baseline}, "+
				"redirect: {disable: true}",
			s3.Endpoint, s3.Bucket, s3.AccessKey, s3.SecretKey)),
		startDistribution(f, program, "files", fmt.Sprintf("filesystem: {rootdirectory: %q}", f.path("baseline"))),
	}
	measure := func(b *testing.B, transfer func(repository string) (push, pull time.Duration)) {
		var pushes, pulls [3]time.Duration
		for b.Loop() {
			for i, repository := range repositories {
				push, pull := transfer(repository)
				pushes[i], pulls[i] = pushes[i]+push, pulls[i]+pull
			}
		}
		for i, name := range []string{"slipway", "baseline-s3", "baseline-files"} {
			b.ReportMetric(pushes[i].Seconds()/float64(b.N), name+"-push-s")
			b.ReportMetric(pulls[i].Seconds()/float64(b.N), name+"-pull-s")
		}
		b.ReportMetric(0, "ns/op")
	}
	b.Run("http", func(b *testing.B) {
		measure(b, func(repository string) (push, pull time.Duration) { return transferLayer(b, repository, f.token) })
	})
	b.Run("docker", func(b *testing.B) {
		needs.Docker(b)
		d := dockerClient{b, needs.Program(b, "docker"), b.TempDir()}
		d.must(strings.NewReader(f.token), "login", f.apiHost(), "-u", "any", "--password-stdin")
		measure(b, func(repository string) (push, pull time.Duration) {
			d.importRandom(repository, *registrySize)
			push = timeOf(func() { d.must(nil, "push", repository) })
			d.must(nil, "rmi", repository)
			pull = timeOf(func() { d.must(nil, "pull", repository) })
			d.must(nil, "rmi", repository)
			return push, pull
		})
	})
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", f.PID)) // without it there is no match
	if match := regexp.MustCompile(`VmHWM:\s+(\d+)`).FindSubmatch(status); match != nil {
		kib, _ := strconv.Atoi(string(match[1])) // digits
		b.Logf("peak memory of the coordinator, the agent and the S3 server together: %d MiB", kib>>10)
	}
}

func timeOf(do func()) time.Duration {
	began := time.Now()
	do()
	return time.Since(began)
}

// startDistribution returns a repository of a new docker-registry.
func startDistribution(f *fleet, program, name, storage string) string {
	addresses, err := freeport.Reserve(1)
	if err != nil {
		f.t.Fatal(err)
	}
	config := fmt.Sprintf("version: 0.1\nlog: {level: error}\nhttp: {addr: %q}\nstorage: {%s}\n", addresses[0], storage)
	if err := os.WriteFile(f.path(name+".yaml"), []byte(config), 0o600); err != nil {
		f.t.Fatal(err)
	}
	cmd := exec.Command(program, "serve", f.path(name+".yaml"))
	cmd.Env = f.environ()
	p := startProcess(f.t, cmd, f.path(name+".log"))
	f.t.Cleanup(p.Kill)
	f.eventually("docker-registry answers", func() bool {
		res, err := http.Get("http://" + addresses[0] + "/v2/")
		return err == nil && res.Body.Close() == nil
	})
	return addresses[0] + "/bench"
}

// generatedLayer is a layer of random bytes that is never held in memory.
type generatedLayer struct {
	v1.Layer
	seed   uint64
	digest v1.Hash
}

func (l generatedLayer) Digest() (v1.Hash, error)            { return l.digest, nil }
func (l generatedLayer) Size() (int64, error)                { return *registrySize, nil }
func (l generatedLayer) MediaType() (types.MediaType, error) { return types.OCILayer, nil }

func (l generatedLayer) Compressed() (io.ReadCloser, error) {
	return io.NopCloser(io.LimitReader(randomBytes(l.seed), *registrySize)), nil
}

func transferLayer(b *testing.B, repository, token string) (push, pull time.Duration) {
	check := func(err error) {
		if err != nil {
			b.Fatal(err)
		}
	}
	layer, repo := generatedLayer{seed: rand.Uint64()}, imageRef(b, repository).Context()
	var err error
	layer.digest, _, err = v1.SHA256(io.LimitReader(randomBytes(layer.seed), *registrySize))
	check(err)
	push = timeOf(func() { check(remote.WriteLayer(repo, layer, registryLogin(token))) })
	pull = timeOf(func() {
		stored, err := remote.Layer(repo.Digest(layer.digest.String()), registryLogin(token))
		check(err)
		r, err := stored.Compressed()
		check(err)
		defer r.Close()
		_, err = io.Copy(io.Discard, r) // which verifies the digest
		check(err)
	})
	return push, pull
}
