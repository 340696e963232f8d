package instance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/docker/docker/api/types/mount"

	"github.com/slipway-ci/slipway/agent/internal/dbscript"
	"github.com/slipway-ci/slipway/shared/service"
)

// upgrade ends without a pass if PostgreSQL's new image can use the data directory of the previous one.
// Otherwise it asks for the final pass, in which it dumps the old volume into a new one.
func (t *transfer) upgrade(ctx context.Context) error {
	previous := t.job.Previous
	oldImage, release, err := t.image(ctx, previous)
	if err != nil {
		return fmt.Errorf("the previous image: %w", err)
	}
	defer release()
	before, err := t.fingerprint(ctx, "the previous image", oldImage, previous)
	if err != nil {
		return err
	}
	after, err := t.fingerprint(ctx, "the new image", t.imageID, &t.job.Assignment)
	if err != nil || bytes.Equal(before, after) {
		return err
	}
	if err := t.createVolume(ctx); err != nil {
		return err
	}
	t.completePass()
	if _, err := t.awaitPass(ctx, 2); err != nil {
		return err
	}
	return t.convert(ctx, oldImage)
}

func (t *transfer) privateServer(ctx context.Context, what, imageID string, a *service.Assignment, script dbscript.Script) (*sidecar, error) {
	img, err := t.m.engine.inspectImage(ctx, imageID)
	if err != nil {
		return nil, err
	}
	return newSidecar(what, imageID, script.Command(imageCommand(img)...), nil).like(a, t.job.Credentials.Secrets), nil
}

func (t *transfer) fingerprint(ctx context.Context, what, imageID string, a *service.Assignment) ([]byte, error) {
	s, err := t.privateServer(ctx, "a test server of "+what, imageID, a, dbscript.PostgresFingerprint)
	if err != nil {
		return nil, err
	}
	var out lastBytes
	err = t.m.engine.runSidecar(ctx, s, nil, &out)
	return out.data, err
}

// convert starts the old server without a network, so that it takes no more writes, and dumps it with its own client.
// The client of a newer major version can be older than a minor release that has changed the catalog.
func (t *transfer) convert(ctx context.Context, oldImage string) error {
	e := t.m.engine
	previous := t.job.Previous
	old := previous.Volumes[0]
	if err := t.m.volumes.ensure(ctx, previous, true); err != nil {
		return err
	}
	source, err := t.privateServer(ctx, "the previous server", oldImage, previous, dbscript.PostgresServe)
	if err != nil {
		return err
	}
	source.host.Mounts = []mount.Mount{mountAt(old.ID, old.Path, false)}
	source.cfg.Labels = map[string]string{labelWriter: "true"}
	source.guard = func(start func() error) error { return t.m.volumes.whenUnused(ctx, previous, start) }
	target, err := t.serverSidecar(ctx, dbscript.PostgresLoad)
	if err != nil {
		return err
	}
	target.cfg.Env = append(target.cfg.Env, "SLIPWAY_STRICT=1")

	// The old server also stops cleanly after a cancellation, because crash recovery empties unlogged tables.
	lasting, cancel := withGrace(ctx, previous.Config.Stop.Grace)
	defer cancel()
	return e.withSidecar(lasting, source, func(name string, p *streams) error {
		_, err := io.ReadFull(p.stdout, make([]byte, len("ready\n")))
		if err == nil {
			client := t.clientSidecar(dbscript.PostgresDump, name, old)
			client.cfg.Image = oldImage
			err = t.pipe(ctx, client, target)
		}
		if stopErr := e.finish(lasting, source, name, p, nil, io.Discard); stopErr != nil {
			return stopErr
		}
		return err
	})
}

// pipe passes the output of one container to another. A failure of the first is the error of the second's input.
func (t *transfer) pipe(ctx context.Context, from, to *sidecar) error {
	ctx, cancel := context.WithCancel(ctx)
	reader, writer := io.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() {
		err := t.m.engine.runSidecar(ctx, from, nil, t.stream.Count(writer))
		_ = writer.CloseWithError(err) // it never fails
	})
	err := t.runScript(ctx, to, reader)
	cancel()
	_ = reader.Close() // it never fails
	wg.Wait()
	return err
}

// withGrace returns a context that ends some time after ctx.
func withGrace(ctx context.Context, grace time.Duration) (context.Context, func()) {
	lasting, cancel := context.WithCancel(context.WithoutCancel(ctx))
	forget := context.AfterFunc(ctx, func() { time.AfterFunc(grace, cancel) })
	return lasting, func() {
		forget()
		cancel()
	}
}
