// Package jobstorage serves GitHub's cache and artifact protocols to Actions jobs. All its data is
// in the bucket, so any coordinator can serve any request, also within one upload.
//
// Clients send a file in blocks, concurrently and in any order. The blocks wait below staging/
// until the client commits them, and are then joined into one object.
package jobstorage

import (
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/actions/jobendpoint"
	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	// blobs has two elements, because Azure's clients expect a container before a blob's name.
	blobs = "/_slipway/blobs/"
	// stagingLife is how long the blocks of an unfinished upload stay.
	stagingLife   = 6 * time.Hour
	sweepInterval = time.Hour
)

// Config configures a Service.
type Config struct {
	Bucket objectstore.Bucket
	Root   string // s3://bucket/prefix
	View   func() *state.View
	// Seed returns the secret of the caches that an attempt of a run may use.
	Seed func(*ci.Run, ci.Trust) []byte
	// CacheQuota is the size of all caches of a tenant. The leader enforces it later; a single cache must fit.
	CacheQuota int64
	Log        *slog.Logger
}

// Service is one coordinator's storage for jobs.
type Service struct {
	cfg    Config
	budget budget
}

// New returns a Service.
func New(cfg Config) *Service { return &Service{cfg: cfg} }

// Mount adds the service's routes. A request that starts or completes an upload or deletes
// something needs the leader's word that the attempt is live.
func (s *Service) Mount(m *jobrouter.Mux) {
	const twirp = "POST /twirp/github.actions.results.api.v1."
	m.HandleConfirmed(twirp+"CacheService/CreateCacheEntry", rpc(s, session.createCache))
	m.Handle(twirp+"CacheService/FinalizeCacheEntryUpload", rpc(s, session.finalizeCache))
	m.Handle(twirp+"CacheService/GetCacheEntryDownloadURL", rpc(s, session.locateCache))
	m.HandleConfirmed(twirp+"ArtifactService/CreateArtifact", rpc(s, session.createArtifact))
	m.HandleConfirmed(twirp+"ArtifactService/FinalizeArtifact", rpc(s, session.finalizeArtifact))
	m.HandleConfirmed(twirp+"ArtifactService/DeleteArtifact", rpc(s, session.deleteArtifact))
	// A follower must know the attempt that has just uploaded an artifact.
	m.HandleConfirmed(twirp+"ArtifactService/ListArtifacts", rpc(s, session.listArtifacts))
	m.HandleConfirmed(twirp+"ArtifactService/GetSignedArtifactURL", rpc(s, session.locateArtifact))

	m.Handle("GET /_apis/artifactcache/cache", s.handler(session.findCacheV1))
	m.HandleConfirmed("POST /_apis/artifactcache/caches", s.handler(session.reserveCacheV1))
	m.Handle("PATCH /_apis/artifactcache/caches/{id}", s.handler(session.uploadRangeV1))
	m.Handle("POST /_apis/artifactcache/caches/{id}", s.handler(session.commitCacheV1))
	m.Handle("/_apis/pipelines/", refuseOldArtifacts)

	m.Handle("PUT "+blobs+"uploads/{id}", s.handler(session.putBlob))
	m.Handle("GET "+blobs+"caches/{name}", s.handler(session.downloadCache))
	m.Handle("GET "+blobs+"artifacts/{id}", s.handler(session.downloadArtifact))
}

// session is the service as one job sees it.
type session struct {
	*Service
	jobrouter.Job
	store sealedStore
	ref   string // whose caches it has
}

func (s *Service) session(job jobrouter.Job) session {
	return session{s, job, sealedStore{s.cfg.Bucket, s.cfg.Seed(job.Run, job.Attempt.Trust)}, ownRef(job.Run.ForReading())}
}

func (s *Service) handler(serve func(session, http.ResponseWriter, *http.Request) error) jobrouter.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request, job jobrouter.Job) error {
		err := serve(s.session(job), w, r)
		if ci.KindOf(err) != ci.Conflict {
			return err
		}
		// BuildKit recognizes an existing cache by code in version 2, and by typeKey in version 1.
		jobrouter.WriteJSON(w, http.StatusConflict, map[string]string{
			"code": "already_exists", "typeKey": "ArtifactCacheItemAlreadyExistsException", "msg": err.Error(), "message": err.Error(),
		})
		return nil
	}
}

// blobURL returns an address for clients that send no Authorization header.
func (s session) blobURL(path string) string {
	return jobendpoint.URL + blobs + path + "?" + url.Values{jobendpoint.TokenParameter: {s.Token}}.Encode()
}

func (s *Service) staging() string {
	_, prefix, _ := strings.Cut(strings.TrimPrefix(s.cfg.Root, logpath.Scheme), "/")
	return strings.Trim(prefix, "/") + "/staging/"
}

func (s *Service) list(ctx context.Context, prefix string) (all []objectstore.Object, _ error) {
	for after := ""; ; after = all[len(all)-1].Key {
		page, err := s.cfg.Bucket.List(ctx, prefix, after)
		if err != nil {
			return nil, err
		}
		if all = append(all, page...); len(page) < objectstore.ListPage {
			return all, nil
		}
	}
}

// remove deletes the objects below a prefix that were written before a time, or all if that is zero.
func (s *Service) remove(ctx context.Context, prefix string, before time.Time) error {
	all, err := s.list(ctx, prefix)
	var keys []string
	for _, o := range all {
		if before.IsZero() || o.ModTime.Before(before) {
			keys = append(keys, o.Key)
		}
	}
	if len(keys) == 0 {
		return err
	}
	return s.cfg.Bucket.Delete(ctx, keys...)
}

// Sweep deletes abandoned uploads until ctx ends. It runs on the leader.
func (s *Service) Sweep(ctx context.Context) error {
	return lifecycle.Every(ctx, sweepInterval, func() {
		if err := s.remove(ctx, s.staging(), time.Now().Add(-stagingLife)); err != nil && ctx.Err() == nil {
			s.cfg.Log.WarnContext(ctx, "cannot delete the abandoned uploads of jobs from the bucket", "error", err)
		}
	})
}
