// Package otherstores gives tests buckets in the stores that people run themselves. The
// servers are programs on PATH; `make stores` installs them.
package otherstores

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/slipway-ci/slipway/shared/base/freeport"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

const (
	accessKey = "GK0123456789abcdef01234567" // in the form that Garage asks for
	secretKey = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef"
	bucket    = "slipway"

	startTime = time.Minute
)

// Store is a kind of server.
type Store struct {
	Name string
	// Lacks names the tests of objectstoretest.Run that the store fails, and Slipway
	// can do without.
	Lacks []string

	region string
	start  func(t testing.TB, dir string) (endpoint string)
}

// All are the kinds that the fleet is tested with.
var All = []Store{
	{Name: "MinIO", region: "us-east-1", start: minio},
	{Name: "SeaweedFS", Lacks: []string{"list order"}, region: "us-east-1", start: seaweedfs},
	{Name: "Garage", Lacks: []string{"put once", "put once race"}, region: "garage", start: garage},
}

// Start runs a server for the length of the test and returns how to reach its empty bucket.
func (s Store) Start(t testing.TB) objectstore.Config {
	t.Helper()
	cfg := objectstore.Config{
		Endpoint: "http://" + s.start(t, t.TempDir()), Region: s.region, Bucket: bucket,
		AccessKey: accessKey, SecretKey: secretKey, PathStyle: true,
	}
	client := s3.New(s3.Options{
		Region: s.region, BaseEndpoint: &cfg.Endpoint, UsePathStyle: true,
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, ""),
	})
	until(t, s.Name+" makes a bucket", func() error {
		_, err := client.CreateBucket(t.Context(), &s3.CreateBucketInput{Bucket: &cfg.Bucket})
		return err
	})
	// SeaweedFS takes objects some seconds later than that.
	first := "first"
	until(t, s.Name+" takes an object", func() error {
		_, err := client.PutObject(t.Context(), &s3.PutObjectInput{Bucket: &cfg.Bucket, Key: &first, Body: strings.NewReader(first)})
		return err
	})
	if _, err := client.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: &cfg.Bucket, Key: &first}); err != nil {
		t.Fatal(err)
	}
	return cfg
}

// serve runs a server until the end of the test.
func serve(t testing.TB, dir string, env []string, program string, args ...string) {
	t.Helper()
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(program, args...)
	cmd.Env, cmd.Dir, cmd.Stdout, cmd.Stderr = append(os.Environ(), env...), dir, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C is for the test
	if err := cmd.Start(); err != nil {
		t.Fatalf("cannot start %s, which `make stores` installs: %v", program, err)
	}
	t.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait() // ended by the signal
		_ = log.Close()
		if text, err := os.ReadFile(log.Name()); err == nil && t.Failed() {
			t.Logf("the end of what %s said:\n%s", program, text[max(0, len(text)-4<<10):])
		}
	})
}

// until tries again until it works: servers take a moment to start.
func until(t testing.TB, what string, try func() error) {
	t.Helper()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(startTime); ; <-tick.C {
		err := try()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("gave up waiting until %s: %v", what, err)
		}
	}
}

// addresses returns free ones of this host.
func addresses(t testing.TB, n int) []string {
	t.Helper()
	all, err := freeport.Reserve(n)
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func write(t testing.TB, file, format string, args ...any) string {
	t.Helper()
	if err := os.WriteFile(file, fmt.Appendf(nil, format, args...), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
