//go:build e2e

package instance

import (
	"bufio"
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime/debug"
	"strconv"
	"strings"
	"testing"
	"time"

	"filippo.io/age"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/service"
)

var backupMiB = flag.Int("backup.mib", 1024, "the size of the volume in BenchmarkBackup")

// BenchmarkBackup backs a volume up through the volume tool to an S3 server in another process. Its baseline
// is `tar | zstd` into a file, followed by an upload of that file. The goal is a ratio of at most 1.5.
// Peak memory is that of this process, which is the agent's part, and must not grow with -backup.mib.
func BenchmarkBackup(b *testing.B) {
	needs.Root(b)
	needs.Image(b, busybox)
	needs.Program(b, "zstd")
	bucket, dir := startStore(b), b.TempDir()
	m, err := New(Config{
		Dir: dir + "/hosting", Cluster: "bench", Proxy: &fakeProxy{}, Store: bucket.LinkClient(), Log: slog.New(slog.DiscardHandler),
		VolumeDir: dir, RemoveAll: os.RemoveAll, RemoveOnExit: func() bool { return true },
		Tool: func() (Tool, error) {
			return Tool{Dir: os.Getenv("SLIPWAY_BIN"), Target: "/slipway", Command: []string{"/slipway"}}, nil
		},
		Pull: func(context.Context, *service.Assignment, []ci.RegistryLogin) (Image, error) {
			return Image{ID: busybox, Release: func() {}}, nil
		},
	})
	if err != nil {
		b.Fatal(err)
	}
	signal(m.needed)
	tasks := lifecycle.NewTasks(context.Background())
	tasks.Go("manager", func(ctx context.Context) { _ = m.Run(ctx) })
	defer func() { _ = tasks.Stop() }()
	volume := service.VolumeMount{ID: id.New(), Mount: service.Mount{Name: "data", Path: "/data"}}
	data := filepath.Join(m.volumes.path(volume.ID), "data")
	fillVolume(b, data)

	var own, baseline time.Duration
	var peak, stored float64
	for b.Loop() {
		began := time.Now()
		plainBackup(b, bucket, data, dir+"/plain.tar.zst")
		baseline += time.Since(began)

		debug.FreeOSMemory()
		if err := os.WriteFile("/proc/self/clear_refs", []byte("5"), 0); err != nil { // resets VmHWM
			b.Fatal(err)
		}
		began = time.Now()
		stored = float64(backUp(b, m, bucket, volume).Stored) / (1 << 20)
		own += time.Since(began)
		peak = max(peak, peakMiB(b))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(own.Seconds()/float64(b.N), "backup-s")
	b.ReportMetric(baseline.Seconds()/float64(b.N), "baseline-s")
	b.ReportMetric(float64(own)/float64(baseline), "ratio")
	b.ReportMetric(peak, "peak-MiB")
	b.ReportMetric(stored, "stored-MiB")
}

func startStore(b *testing.B) *objectstore.S3 {
	bin := os.Getenv("SLIPWAY_BIN")
	if bin == "" {
		b.Skip("SLIPWAY_BIN does not name a binary; use `make bench-backup`")
	}
	cfg := objectstore.Config{AccessKey: "bench", SecretKey: "bench-secret-key", Region: "us-east-1", PathStyle: true}
	server := exec.CommandContext(b.Context(), bin, "s3dev", "--data", b.TempDir(), "--listen", "127.0.0.1:0", "-o", "json")
	server.Env = append(os.Environ(), "AWS_ACCESS_KEY_ID="+cfg.AccessKey, "AWS_SECRET_ACCESS_KEY="+cfg.SecretKey)
	out, err := server.StdoutPipe()
	if err == nil {
		err = server.Start()
	}
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = server.Wait() }) // the end of its context kills it
	var ready struct {
		Endpoint string `json:"s3_endpoint"`
		Bucket   string `json:"bucket"`
	}
	// An empty endpoint would mean AWS.
	if err := json.NewDecoder(out).Decode(&ready); err != nil || !strings.HasPrefix(ready.Endpoint, "http://127.0.0.1:") {
		b.Fatalf("the store is at %q: %v", ready.Endpoint, err)
	}
	cfg.Endpoint, cfg.Bucket = ready.Endpoint, ready.Bucket
	bucket, err := objectstore.Open(b.Context(), cfg)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(bucket.Close)
	return bucket
}

// fillVolume writes files of 1 MiB. Half are random, like images, and half are rows of text.
func fillVolume(b *testing.B, dir string) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		b.Fatal(err)
	}
	source := rand.NewChaCha8([32]byte{})
	numbers, file := rand.New(source), make([]byte, 1<<20, 1<<20+100)
	for i := range *backupMiB {
		if _, _ = source.Read(file); i%2 == 1 {
			for file = file[:0]; len(file) < 1<<20; {
				file = fmt.Appendf(file, "%d\tcustomer-%d@example.com\tshipped\t%d\n", len(file), numbers.IntN(1e5), numbers.IntN(1e4))
			}
			file = file[:1<<20]
		}
		if err := os.WriteFile(filepath.Join(dir, strconv.Itoa(i)), file, 0o644); err != nil {
			b.Fatal(err)
		}
	}
}

func plainBackup(b *testing.B, bucket *objectstore.S3, dir, archive string) {
	if out, err := exec.Command("sh", "-ec", `tar -C "$0" -c . | zstd -q >"$1"`, dir, archive).CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	file, err := os.Open(archive)
	if err != nil {
		b.Fatal(err)
	}
	defer file.Close()
	info, err := file.Stat()
	if err == nil {
		_, err = bucket.Put(b.Context(), "plain", bufio.NewReader(file), info.Size(), objectstore.PutOptions{})
	}
	if err != nil {
		b.Fatal(err)
	}
}

// backUp plays the leader.
func backUp(b *testing.B, m *Manager, bucket *objectstore.S3, volume service.VolumeMount) service.TransferProgress {
	key, err := age.GenerateX25519Identity() //nolint:staticcheck // stored backups and released agents use X25519
	if err != nil {
		b.Fatal(err)
	}
	order := &service.TransferOrder{ID: id.New(), Limit: 1 << 50, Wait: 2 * time.Second, Start: &service.TransferJob{
		Assignment: service.Assignment{Key: apiKey, Image: busybox}, Revision: 1, Volume: volume, Recipient: key.Recipient().String(),
	}}
	for {
		order.Links = nil
		for n := range 64 {
			link, err := bucket.PutURL(b.Context(), "backup/"+strconv.Itoa(order.FirstPart+n), time.Hour)
			if err != nil {
				b.Fatal(err)
			}
			order.Links = append(order.Links, link)
		}
		status, err := m.Transfer(b.Context(), order)
		if err != nil || status.Error != "" || status.Done && status.Progress.Bytes < int64(*backupMiB)<<20 {
			b.Fatal(status, err)
		}
		if status.Done {
			return status.Progress
		}
		order.FirstPart = status.NextPart
	}
}

func peakMiB(b *testing.B) float64 {
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		b.Fatal(err)
	}
	kib, err := strconv.ParseFloat(strings.Fields(regexp.MustCompile(`VmHWM:.*`).FindString(string(status)))[1], 64)
	if err != nil {
		b.Fatal(err)
	}
	return kib / 1024
}
