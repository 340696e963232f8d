package toolstore

import (
	"bytes"
	"context"
	"io"
	"slices"
	"sync"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/caches"
)

const (
	parallelUploads = 3
	cannotUpload    = "cannot upload"
)

// batch collects the entries of a pack.
type batch struct {
	rows  []row
	bytes int64
}

// add reports whether the pack is complete.
func (b *batch) add(r row) bool {
	b.rows = append(b.rows, r)
	b.bytes += r.size
	return b.bytes >= packBytes || len(b.rows) == packEntries
}

// startUpload uploads the pending entries in the background. The caller holds mu.
func (s *Session) startUpload(tasks *lifecycle.Tasks) {
	rows := s.pending.rows
	s.pending = batch{}
	if len(rows) == 0 {
		return
	}
	tasks.Go("upload", func(ctx context.Context) {
		s.turns <- struct{}{}
		defer func() { <-s.turns }()
		if ctx.Err() == nil {
			s.Warn(cannotUpload, s.upload(ctx, rows))
		}
	})
}

func (s *Session) upload(ctx context.Context, rows []row) error {
	if s.bucket.paused() {
		return errOutage
	}
	f, err := s.write.scratch()
	if err != nil {
		return err
	}
	defer f.Close()
	p, rows, err := s.write.writePack(f, s.private, rows)
	if err != nil {
		return err
	}
	size, err := f.Seek(0, io.SeekCurrent)
	if err != nil {
		return err
	}
	err = s.bucket.write(ctx, s.bucket.key(s.write, kindPack, p.name()), io.NewSectionReader(f, 0, size), size)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range rows {
		s.packs[p] = append(s.packs[p], fingerprint(r.key))
		u := s.used[r.key]
		if u != nil && u.digest == r.digest {
			u.pack = p
		}
	}
	return nil
}

// Finish puts the attempt's entries into the bucket, and returns the counts and the warnings. No call of
// Get or Put may be in progress. A step that has not passed keeps its earlier plan, because it may have stopped early.
func (s *Session) Finish(ctx context.Context, passed bool) (ci.ToolCacheUse, []string) {
	if len(s.order) > 0 {
		await(ctx, s.fetcher.plansRead) // they say what another host has refreshed
	}
	s.fetcher.stop()
	if s.write != nil && len(s.order) > 0 {
		s.overlapLastUpload()
		stop := context.AfterFunc(ctx, func() { _ = s.uploads.Stop() }) // Wait returns the same
		s.Warn(cannotUpload, s.uploads.Wait())
		stop()
		s.bucket.pausedUntil.Store(nil) // this is the last chance
		s.uploadRest(ctx)
		var publishing sync.WaitGroup
		if passed || !s.fetcher.hasPlan[s.write.id] {
			publishing.Go(func() { s.Warn(cannotUpload, s.writePlan(ctx)) })
		}
		publishing.Go(func() { s.Warn(cannotUpload, s.writeLabel(ctx)) })
		s.Warn(cannotUpload, s.publish(ctx))
		publishing.Wait()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.counts.Downloaded = s.bucket.downloaded.Load()
	s.counts.Uploaded = s.bucket.uploaded.Load()
	return s.counts, slices.Clone(s.warnings)
}

// overlapLastUpload starts the incomplete pack if uploadRest would have to wait for other uploads.
func (s *Session) overlapLastUpload() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.turns) > 0 {
		s.startUpload(s.uploads)
	}
}

// uploadRest uploads the used entries of the attempt's own scope that are in no recent pack.
func (s *Session) uploadRest(ctx context.Context) {
	tasks := lifecycle.NewTasks(ctx)
	s.mu.Lock()
	s.pending = batch{}
	for _, u := range s.order {
		planned := s.fetcher.planned[u.key]
		if !u.own && planned != nil && planned.pack.scope() == u.scope.id && planned.pack.age() < u.pack.age() {
			u.pack = planned.pack // another host has refreshed it
		}
		if u.scope.id != s.write.id || u.pack.age() < refreshAfter {
			continue
		}
		if s.pending.add(row{key: u.key, content: u.content}) {
			s.startUpload(tasks)
		}
	}
	s.startUpload(tasks)
	s.mu.Unlock()
	s.Warn(cannotUpload, tasks.Wait())
}

// publish adds the session's packs to the index. Only then do the host's records name them, so that
// a later attempt repeats an upload that was cut short.
func (s *Session) publish(ctx context.Context) error {
	if len(s.packs) == 0 {
		return nil
	}
	var mayMerge bool
	var listing sync.WaitGroup
	defer listing.Wait()
	listing.Go(func() {
		segments, _ := s.bucket.listSegments(ctx, s.write) // after a failure, a later attempt merges
		mayMerge = len(segments)+1 >= mergeAt
	})
	newest, err := s.bucket.writeSegment(ctx, s.write, s.packs)
	if err != nil {
		return err
	}
	for _, u := range s.order {
		if s.packs[u.pack] != nil {
			_ = s.write.writeRecord(u.key, u.record) // otherwise it is uploaded again
		}
	}
	listing.Wait()
	if !mayMerge {
		return nil
	}
	return s.bucket.mergeIndex(ctx, s.write, newest)
}

func (s *Session) writePlan(ctx context.Context) error {
	var plan []byte
	for _, u := range s.order {
		if u.pack != (packRef{}) {
			plan = append(plan, u.pack[:]...)
			plan = append(plan, u.key[:]...)
		}
	}
	if len(plan) == 0 {
		return nil
	}
	return s.bucket.write(ctx, s.bucket.key(s.write, kindPlan, s.step), bytes.NewReader(plan), int64(len(plan)))
}

func (s *Session) writeLabel(ctx context.Context) error {
	if s.repo.ID == "" {
		return nil
	}
	label := s.repo.Label()
	key := s.bucket.prefix + caches.LabelName(s.write.Trust, s.write.id.String())
	return s.bucket.write(ctx, key, bytes.NewReader(label), int64(len(label)))
}
