package instance

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// upgrade ends without a pass if PostgreSQL's new image can use the data directory of the previous one.
// Otherwise it rehearses the conversion, and asks for the final pass, in which it dumps the old volume into a new one.
func (t *transfer) upgrade(ctx context.Context) error {
	previous := t.job.Previous
	oldImage, release, err := t.image(ctx, previous)
	if ci.KindOf(err) == ci.NotFound { // the server refuses another major version by itself, and reports other collations
		t.warn("the previous image no longer exists, so the new one starts on the data as it is")
		return nil
	}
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
	if err := t.rehearse(ctx, oldImage); err != nil {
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

func (t *transfer) privateServer(ctx context.Context, what, imageID string, a *service.Assignment, script dbScript) (*sidecar, error) {
	img, err := t.m.engine.inspectImage(ctx, imageID)
	if err != nil {
		return nil, err
	}
	return newSidecar(what, imageID, script.Command(imageCommand(img)...), nil).like(a, t.job.Credentials.Secrets), nil
}

func (t *transfer) fingerprint(ctx context.Context, what, imageID string, a *service.Assignment) ([]byte, error) {
	s, err := t.privateServer(ctx, "a test server of "+what, imageID, a, postgresFingerprintScript)
	if err != nil {
		return nil, err
	}
	var out lastBytes
	err = t.m.engine.runSidecar(ctx, s, nil, &out)
	return out.data, err
}

// rehearse loads the settings and schema of the running server into the new image, so that most failures cost no downtime.
func (t *transfer) rehearse(ctx context.Context, oldImage string) error {
	w := t.m.serving(t.job.Previous.Key)
	if w == nil || w.snapshot().Status.State != service.StateHealthy {
		return nil
	}
	target, err := t.privateServer(ctx, "a test server of the new image", t.imageID, &t.job.Assignment, postgresLoadScript)
	if err != nil {
		return err
	}
	target.addClientMemory()
	return t.copyServer(ctx, "rehearsal", oldImage, containerName(w.id), target)
}

// copyServer dumps the server in a container into a target, which compares the result with the server's inventory.
func (t *transfer) copyServer(ctx context.Context, stage, oldImage, server string, target *sidecar) error {
	client := t.clientSidecar(postgresDumpScript, server, t.job.Previous.Volumes[0])
	client.cfg.Image = oldImage
	client.cfg.Env = append(client.cfg.Env, "SLIPWAY_UPGRADE="+stage)
	target.cfg.Env = append(target.cfg.Env, "SLIPWAY_UPGRADE="+stage)
	return t.pipe(ctx, client, target)
}

// convert starts the old server without a network, so that it takes no more writes, and dumps it with its own client.
// The client of a newer major version can be older than a minor release that has changed the catalog.
func (t *transfer) convert(ctx context.Context, oldImage string) error {
	e := t.m.engine
	previous := t.job.Previous
	if err := t.m.volumes.ensure(ctx, previous, true); err != nil {
		return err
	}
	source, err := t.privateServer(ctx, "the previous server", oldImage, previous, postgresServeScript)
	if err != nil {
		return err
	}
	img, err := e.inspectImage(ctx, oldImage)
	if err != nil {
		return err
	}
	err = t.m.volumes.whenUnused(ctx, previous, func() (err error) {
		source.host.Mounts, err = t.mountsOf(ctx, previous, img)
		return err
	})
	if err != nil {
		return err
	}
	source.cfg.Labels = map[string]string{labelWriter: "true"}
	source.guard = func(start func() error) error { return t.m.volumes.whenUnused(ctx, previous, start) }
	target, err := t.serverSidecar(ctx, postgresLoadScript)
	if err != nil {
		return err
	}

	// The old server also stops cleanly after a cancellation, because crash recovery empties unlogged tables.
	lasting, cancel := withGrace(ctx, previous.Config.Stop.Grace)
	defer cancel()
	return e.withSidecar(lasting, source, func(name string, p *streams) error {
		_, err := io.ReadFull(p.stdout, make([]byte, len("ready\n")))
		if err == nil {
			err = t.copyServer(ctx, "final", oldImage, name, target)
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
