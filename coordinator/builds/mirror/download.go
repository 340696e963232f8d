package mirror

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
)

const (
	// partSize is part of the bucket's layout.
	partSize = 8 << 20
	// maxBuffered bounds the memory of the downloads of layers. Each has a buffer of one part.
	maxBuffered = 16 * partSize
	// Manifests and configurations up to smallContent do not wait for the buffers of layers.
	smallContent = 64 << 10
	// answerTimeout bounds the wait for the start of a download, and stallTimeout that for each part.
	answerTimeout = 10 * time.Second
	stallTimeout  = 90 * time.Second
)

// content is an authorized object, whose Version is a digest.
type content struct {
	object
	Size     int64
	Endpoint string // of the origin that has authorized it
}

func (c content) lastPart() int64 { return (c.Size - 1) / partSize }

// want is a part that a reader has not found in the bucket.
type want struct {
	content
	Part int64
}

// download is the progress of one transfer. Mirror.mu guards its fields.
type download struct {
	cause   want
	parts   int64 // stored so far
	done    bool
	err     error
	changed chan struct{} // closed and replaced at each change
}

// await returns once a part is in the bucket. It starts a download unless one is running.
func (m *Mirror) await(ctx context.Context, w want) error {
	for ctx.Err() == nil {
		d, err := m.join(w)
		if err != nil {
			return err
		}
		last, err := m.follow(ctx, d, w.Part)
		switch {
		case err != nil, last.parts > w.Part:
			return err
		case last.cause == w, last.err != nil && last.cause.content == w.content:
			return last.err
		}
		// The download found that another reader's part exists, or it failed in another repository.
	}
	return ctx.Err()
}

// follow returns a copy of a download once it has stored a part or has ended.
func (m *Mirror) follow(ctx context.Context, d *download, part int64) (download, error) {
	for {
		m.mu.Lock()
		now := *d
		m.mu.Unlock()
		if now.done || now.parts > part {
			return now, nil
		}
		select {
		case <-now.changed:
		case <-ctx.Done():
			return now, ctx.Err()
		}
	}
}

func (m *Mirror) join(w want) (*download, error) {
	dir := m.contentDir(w.Endpoint, w.Version)
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.downloads[dir]
	if d != nil {
		return d, nil
	}
	d = &download{cause: w, changed: make(chan struct{})}
	tasks := m.tasks.Load()
	started := tasks != nil && tasks.Go("download", func(ctx context.Context) {
		err := m.download(ctx, d, dir)
		m.update(d, func() {
			d.done = true
			d.err = err
			delete(m.downloads, dir)
		})
	})
	if !started {
		return nil, errors.New("the coordinator is starting or stopping")
	}
	m.downloads[dir] = d
	return d, nil
}

func (m *Mirror) update(d *download, change func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	change()
	close(d.changed)
	d.changed = make(chan struct{})
}

func (m *Mirror) download(ctx context.Context, d *download, dir string) error {
	w := d.cause
	from, err := m.source(w.Registry)
	if err != nil || from.endpoint != w.Endpoint {
		return errors.New("the mirror's settings have changed")
	}
	// An earlier download may have ended since the reader looked.
	brief, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	_, err = m.cfg.Bucket.Stat(brief, partKey(dir, w.Part))
	if !notFound(err) {
		return err
	}
	buffered := min(w.Size, partSize)
	if buffered > smallContent {
		err = m.buffers.Acquire(ctx, buffered)
		if err != nil {
			return err
		}
		defer m.buffers.Release(buffered)
	}
	err = m.transfer(ctx, from, d, dir)
	if err != nil && ctx.Err() == nil {
		m.report(ctx, from, fmt.Errorf("cannot download %s@%s: %w", w.Repository, w.Version, err))
	}
	return err
}

// transfer copies content from the origin to the bucket.
func (m *Mirror) transfer(ctx context.Context, from source, d *download, dir string) error {
	watched, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stall := time.AfterFunc(answerTimeout, func() { cancel(errors.New("the download has stalled")) })
	defer stall.Stop()
	res, err := m.open(watched, from, d.cause.object)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	stall.Reset(stallTimeout)
	release, err := m.reserve(watched, dir, d.cause.Size)
	if err != nil {
		return err
	}
	defer release()
	err = m.store(watched, res.Body, d.cause.content, func() {
		stall.Reset(stallTimeout)
		m.update(d, func() { d.parts++ })
	})
	if err != nil && ctx.Err() == nil {
		m.discard(ctx, dir)
	}
	return err
}

// store writes the parts in order. It writes the last one only if the content has its digest.
func (m *Mirror) store(ctx context.Context, body io.Reader, c content, stored func()) error {
	hash := sha256.New()
	buffer := make([]byte, min(c.Size, partSize))
	for at := int64(0); at < c.Size; at += partSize {
		part := buffer[:min(c.Size-at, partSize)]
		_, err := io.ReadFull(body, part)
		if err != nil {
			return fmt.Errorf("cannot read the registry's response: %w", err)
		}
		hash.Write(part)
		if at+partSize >= c.Size && fmt.Sprintf("sha256:%x", hash.Sum(nil)) != c.Version {
			return errors.New("the registry sent content with another digest")
		}
		err = m.put(ctx, partKey(m.contentDir(c.Endpoint, c.Version), at/partSize), part)
		if err != nil {
			return err
		}
		stored()
	}
	return nil
}

// open uses the cluster's login only for manifests, which are what Docker Hub counts as pulls.
func (m *Mirror) open(ctx context.Context, from source, of object) (*http.Response, error) {
	if of.Kind == manifests && from.settings.Password != nil {
		res, err := m.openWithLogin(ctx, from, of)
		if err == nil {
			return res, nil
		}
		m.report(ctx, from, fmt.Errorf("cannot use the login of %s, and tried without it: %w", from.settings.Username, err))
	}
	return from.get(ctx, of, authn.Anonymous)
}

func (m *Mirror) openWithLogin(ctx context.Context, from source, of object) (*http.Response, error) {
	login, err := m.login(ctx, from)
	if err != nil {
		return nil, err
	}
	return from.get(ctx, of, login)
}
