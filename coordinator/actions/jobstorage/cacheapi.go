package jobstorage

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/coordinator/actions/actionspb"
	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/shared/ci"
)

// GitHub's cache client uses version 2 of the protocol if GITHUB_SERVER_URL names github.com,
// *.ghe.com or *.localhost. Otherwise, and in releases before 4.0, it uses version 1.

func (s session) createCache(ctx context.Context, in *actionspb.CreateCacheRequest) (*actionspb.CreateResponse, error) {
	u, err := s.reserveCache(ctx, cacheKey{in.Key, in.Version}, 0)
	switch {
	case ci.KindOf(err) == ci.Exhausted, ci.KindOf(err) == ci.Forbidden: // the client shows only this message
		return &actionspb.CreateResponse{Message: new(err.Error())}, nil
	case err != nil:
		return nil, err
	}
	return &actionspb.CreateResponse{Ok: true, SignedUploadUrl: s.uploadURL(u.ID)}, nil
}

func (s session) finalizeCache(ctx context.Context, in *actionspb.FinalizeCacheRequest) (*actionspb.FinalizeCacheResponse, error) {
	k := cacheKey{in.Key, in.Version}
	done := &actionspb.FinalizeCacheResponse{Ok: true, EntryId: k.uploadID()}
	u, err := s.load(ctx, done.EntryId)
	if err != nil {
		if exists, _ := s.cacheExists(ctx, k); exists { // the client repeats its request
			return done, nil
		}
		return done, err
	}
	if err := u.checkStored(in.SizeBytes); err != nil {
		return done, err
	}
	s.end(ctx, u)
	return done, nil
}

func (s session) locateCache(ctx context.Context, in *actionspb.LocateCacheRequest) (*actionspb.LocateCacheResponse, error) {
	keys := []string{in.Key}
	for _, key := range in.RestoreKeys {
		if key != in.Key && key != "" {
			keys = append(keys, key)
		}
	}
	hit, err := s.findCache(ctx, keys, in.Version)
	if hit == nil {
		return &actionspb.LocateCacheResponse{}, err
	}
	return &actionspb.LocateCacheResponse{Ok: true, SignedDownloadUrl: s.cacheURL(hit), MatchedKey: hit.key}, nil
}

type cacheEntryV1 struct {
	Key      string    `json:"cacheKey"`
	Version  string    `json:"cacheVersion"`
	Scope    string    `json:"scope"`
	Created  time.Time `json:"creationTime"`
	Location string    `json:"archiveLocation"`
}

func (s session) findCacheV1(w http.ResponseWriter, r *http.Request) error {
	keys, version := strings.FieldsFunc(r.URL.Query().Get("keys"), func(r rune) bool { return r == ',' }), r.URL.Query().Get("version")
	switch hit, err := s.findCache(r.Context(), keys, version); {
	case err != nil:
		return err
	case hit == nil:
		w.WriteHeader(http.StatusNoContent)
	default:
		jobrouter.WriteJSON(w, http.StatusOK, cacheEntryV1{hit.key, version, s.Attempt.Trust.String(), hit.object.ModTime, s.cacheURL(hit)})
	}
	return nil
}

func (s session) reserveCacheV1(w http.ResponseWriter, r *http.Request) error {
	var in actionspb.ReserveCacheRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	u, err := s.reserveCache(r.Context(), cacheKey{in.Key, in.Version}, in.CacheSize)
	if err != nil {
		return err
	}
	jobrouter.WriteJSON(w, http.StatusCreated, map[string]int64{"cacheId": u.ID})
	return nil
}

// rangeName makes the order of blocks the order of their offsets.
func rangeName(start int64) string { return fmt.Sprintf("%019d", start) }

func (s session) requestedCache(r *http.Request) (*upload, error) {
	u, err := s.requested(r)
	if err == nil && u.Cache == nil {
		return nil, ci.Errorf(ci.NotFound, "upload %d is not a cache", u.ID)
	}
	return u, err
}

func (s session) uploadRangeV1(w http.ResponseWriter, r *http.Request) error {
	u, err := s.requestedCache(r)
	if err != nil {
		return err
	}
	text, _, _ := strings.Cut(strings.TrimPrefix(r.Header.Get("Content-Range"), "bytes "), "/")
	start, length, ok := parseRange(text, 1<<62)
	if !ok || strings.HasSuffix(text, "-") {
		return ci.Errorf(ci.Invalid, "the request needs a header such as Content-Range: bytes 0-99/*")
	}
	if err := s.checkSize(u, start+length); err != nil {
		return err
	}
	if err := s.putBlock(r.Context(), u, rangeName(start), r.Body, length); err != nil {
		return err
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (s session) commitCacheV1(w http.ResponseWriter, r *http.Request) error {
	var in actionspb.CommitCacheRequest
	if err := decode(r, &in); err != nil {
		return err
	}
	u, err := s.requestedCache(r)
	if err != nil {
		return err
	}
	blocks, err := s.list(r.Context(), s.blockPrefix(u.ID))
	if err != nil {
		return err
	}
	var size int64
	for _, b := range blocks {
		if b.Key != s.blockPrefix(u.ID)+rangeName(size) {
			return ci.Errorf(ci.Invalid, "the ranges of the upload overlap or have a gap at byte %d", size)
		}
		size += b.Size - sealSize
	}
	if size != in.Size {
		return ci.Errorf(ci.Invalid, "the upload has %d bytes, not %d", size, in.Size)
	}
	if err := s.join(r.Context(), u, blocks); err != nil {
		return err
	}
	s.end(r.Context(), u)
	w.WriteHeader(http.StatusNoContent)
	return nil
}
