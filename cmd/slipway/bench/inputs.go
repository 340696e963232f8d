package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/slipway-ci/slipway/shared/objectstore"
	"github.com/slipway-ci/slipway/shared/objectstore/s3dev"
)

// passFile compares passing a file between two steps with a plain upload and download. The
// baseline uses the same S3 server and client as the fleet, in this process.
func passFile(ctx context.Context, b *bed) ([]row, error) {
	size := int64(b.times(1024, 64)) << 20
	dir := filepath.Join(b.home, "inputs")
	defer func() { _ = os.RemoveAll(dir) }()
	file := filepath.Join(dir, "large")
	if err := errors.Join(os.Mkdir(dir, 0o755), writeFile(file, io.LimitReader(mathrand.NewChaCha8([32]byte{}), size))); err != nil {
		return nil, err
	}
	// A hard link creates the artifact, so that the row measures the transfer alone.
	workflow := fmt.Sprintf(`name: bench
defaults: { executor: process }
steps:
  - { id: s0, command: [ln, %q, large], artifacts: [large] }
  - { id: s1, command: [test, -s, large], inputs: [s0] }
`, file)
	var plain, ours times
	for range b.times(2, 1) {
		took, err := plainTransfer(ctx, filepath.Join(dir, "store"), file, size)
		if err != nil {
			return nil, err
		}
		began := time.Now()
		if _, err := b.fleet.pass(ctx, workflow, nil); err != nil {
			return nil, err
		}
		plain, ours = append(plain, took), append(ours, time.Since(began))
	}
	r := row{
		Name: fmt.Sprintf("%d MiB between steps", size>>20), Unit: "ms", Floor: plain.p50(), Ours: ours.p50(), N: len(ours),
		Note: "the floor is a plain S3 upload and download",
	}
	return []row{r.atMost(1.5)}, nil
}

// plainTransfer starts a store in dir, and times an upload of file and its download.
func plainTransfer(ctx context.Context, dir, file string, size int64) (took time.Duration, err error) {
	defer func() { _ = os.RemoveAll(dir) }()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	cfg, ready := s3dev.Config{Dir: dir, AccessKey: "bench", SecretKey: rand.Text(), Bucket: "bench"}, make(chan string, 1)
	var server errgroup.Group
	server.Go(func() error {
		defer stop()
		return s3dev.Run(ctx, cfg, func(endpoint string) { ready <- endpoint })
	})
	select {
	case endpoint := <-ready:
		took, err = roundTrip(ctx, objectstore.Config{
			Endpoint: endpoint, Region: "us-east-1", Bucket: cfg.Bucket, PathStyle: true, AccessKey: cfg.AccessKey, SecretKey: cfg.SecretKey,
		}, file, size, filepath.Join(dir, "copy"))
	case <-ctx.Done():
		err = ctx.Err()
	}
	stop()
	return took, errors.Join(err, server.Wait())
}

func roundTrip(ctx context.Context, cfg objectstore.Config, file string, size int64, to string) (time.Duration, error) {
	bucket, err := objectstore.Open(ctx, cfg)
	if err != nil {
		return 0, err
	}
	in, err := os.Open(file)
	if err != nil {
		return 0, err
	}
	defer in.Close()
	began := time.Now()
	if _, err := bucket.Put(ctx, "large", in, size, objectstore.PutOptions{}); err != nil {
		return 0, err
	}
	body, err := bucket.Get(ctx, "large", 0, -1)
	if err != nil {
		return 0, err
	}
	err = errors.Join(writeFile(to, body), body.Close())
	return time.Since(began), err
}

func writeFile(name string, r io.Reader) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, r)
	return errors.Join(err, f.Close())
}
