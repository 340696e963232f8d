package jobstorage

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/slipway-ci/slipway/coordinator/actions/actionspb"
	"github.com/slipway-ci/slipway/coordinator/actions/jobrouter"
	"github.com/slipway-ci/slipway/shared/actions/jobartifact"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

const (
	maxJobArtifacts = 500 // as on GitHub
	zipType         = "application/zip"
)

// artifact is an entry of the run's index, with the attempt that uploaded it.
type artifact struct {
	jobartifact.Entry
	at logpath.Path
	// current is false if the attempt's job has been retried since.
	current bool
}

func (s session) pathOf(step string, a *ci.Attempt) logpath.Path {
	return logpath.New(s.cfg.Root, s.Run.Tenant, s.Run.ID, step, a.Number, a.Fence)
}

func (s session) ownPath() logpath.Path { return s.pathOf(s.Step.ID, s.Attempt) }

func (s session) owns(a artifact) bool { return a.at == s.ownPath() }

// index returns the artifacts of the job's run, oldest first. The IDs in a request never select another run.
func (s session) index(ctx context.Context) ([]artifact, error) {
	owners := map[string]artifact{}
	for _, step := range s.Run.Steps {
		for _, a := range step.Attempts {
			at := s.pathOf(step.ID, a)
			owners[jobartifact.AttemptOf(at)] = artifact{at: at, current: a == step.Last()}
		}
	}
	return s.listOwned(ctx, s.ownPath(), owners)
}

// inherited returns the artifacts that the job of a debug run can download from its original, oldest first.
func (s session) inherited(ctx context.Context) ([]artifact, error) {
	debug := s.Run.Debug
	if debug == nil || len(debug.Uploaders) == 0 {
		return nil, nil
	}
	owners := map[string]artifact{}
	var at logpath.Path
	for _, u := range debug.Uploaders {
		at = logpath.New(s.cfg.Root, s.Run.Tenant, debug.Run, u.Step, u.Number, u.Fence)
		owners[jobartifact.AttemptOf(at)] = artifact{at: at}
	}
	return s.listOwned(ctx, at, owners)
}

// listOwned returns the artifacts of owners, which are attempts of the same run as at.
func (s session) listOwned(ctx context.Context, at logpath.Path, owners map[string]artifact) ([]artifact, error) {
	entries, err := jobartifact.List(ctx, s.cfg.Bucket, at)
	if len(entries) == 0 {
		return nil, err
	}
	var all []artifact
	for _, e := range entries {
		if a, ok := owners[e.Attempt]; ok {
			a.Entry = e
			all = append(all, a)
		}
	}
	return all, nil
}

// found is an artifact that jobs can download.
type found struct {
	artifact
	*jobartifact.Record
}

// read returns the artifacts that have not expired, with their records.
func (s session) read(ctx context.Context, list []artifact) ([]found, error) {
	entries := make([]jobartifact.Entry, len(list))
	for i, a := range list {
		entries[i] = a.Entry
	}
	records, err := jobartifact.Read(ctx, s.cfg.Bucket, entries)
	var out []found
	for i, r := range records {
		if r != nil && !r.File.Expired(time.Now()) {
			out = append(out, found{list[i], r})
		}
	}
	return out, err
}

// visible returns the matching artifacts, newest first. Of several with one name, only the newest counts.
func (s session) visible(ctx context.Context, match func(artifact) bool) ([]found, error) {
	all, err := s.index(ctx)
	if err != nil {
		return nil, err
	}
	inherited, err := s.inherited(ctx)
	if err != nil {
		return nil, err
	}
	all = append(inherited, all...)
	var list []artifact
	seen := map[string]bool{}
	for _, a := range slices.Backward(all) {
		if !seen[a.NameHash] && match(a) {
			list = append(list, a)
		}
		seen[a.NameHash] = true
	}
	return s.read(ctx, list)
}

// checkNew returns why the job cannot add an artifact to the run's.
func (s session) checkNew(ctx context.Context, all []artifact, r *jobartifact.Record) error {
	// The name of one artifact may be the file of another: x.zip and x.
	rivals, own := []artifact{}, 0
	for _, a := range all {
		if s.owns(a) {
			own++
		}
		if a.current && a.Named(r.Name) || s.owns(a) && (a.Named(r.File.Path) || a.Named(strings.TrimSuffix(r.File.Path, ".zip"))) {
			rivals = append(rivals, a)
		}
	}
	if own >= maxJobArtifacts {
		return ci.Errorf(ci.Exhausted, "a job can upload at most %d artifacts", maxJobArtifacts)
	}
	existing, err := s.read(ctx, rivals)
	for _, other := range existing {
		if other.Name == r.Name || other.File.Path == r.File.Path {
			return ci.Errorf(ci.Conflict, "an artifact named %q already exists in this run; rename it or set `overwrite: true`", other.Name)
		}
	}
	return err
}

func (s session) createArtifact(ctx context.Context, in *actionspb.CreateArtifactRequest) (*actionspb.CreateResponse, error) {
	if err := jobartifact.CheckName(in.Name); err != nil {
		return nil, err
	}
	r := &jobartifact.Record{
		Name: in.Name, ContentType: "application/octet-stream",
		File: logpath.ManifestFile{Path: in.Name, Mode: 0o644},
	}
	if in.ExpiresAt != nil {
		r.File.Expires = in.ExpiresAt.AsTime().Truncate(time.Second)
	}
	if r.File.Expired(time.Now()) {
		return nil, ci.Errorf(ci.Invalid, "artifact %q would expire in the past; check retention-days", in.Name)
	}
	// Older clients send no type, and always an archive.
	if kind, _, err := mime.ParseMediaType(cmp.Or(in.MimeType.GetValue(), zipType)); err == nil && len(kind) <= 255 {
		r.ContentType = kind
	}
	if r.ContentType == zipType && !strings.HasSuffix(in.Name, ".zip") {
		r.File.Path += ".zip"
	}
	all, err := s.index(ctx)
	if err != nil {
		return nil, err
	}
	if err := s.checkNew(ctx, all, r); err != nil {
		return nil, err
	}
	// Uploads for the same file share an ID, so neither can replace the other's completed file.
	u := &upload{ID: artifactUploadID(in.Name), Artifact: r}
	return &actionspb.CreateResponse{Ok: true, SignedUploadUrl: s.uploadURL(u.ID)}, s.begin(ctx, u)
}

func artifactUploadID(name string) int64 {
	return uploadID("artifact", strings.TrimSuffix(name, ".zip"))
}

func (s session) writeArtifact(ctx context.Context, u *upload, content io.Reader, size int64) error {
	sum, file := sha256.New(), &u.Artifact.File
	_, err := s.cfg.Bucket.Put(ctx, s.ownPath().Artifact(file.Path), io.TeeReader(content, sum), size, objectstore.PutOptions{})
	file.Size, file.SHA256 = size, hex.EncodeToString(sum.Sum(nil))
	return err
}

func withID(id int64) *actionspb.ArtifactResponse {
	return &actionspb.ArtifactResponse{Ok: true, ArtifactId: id}
}

func (s session) finalizeArtifact(ctx context.Context, in *actionspb.FinalizeArtifactRequest) (*actionspb.ArtifactResponse, error) {
	all, err := s.index(ctx)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(a artifact) bool { return s.owns(a) && a.Named(in.Name) }); i >= 0 {
		return withID(all[i].ID), nil // the client repeats its request
	}
	u, err := s.load(ctx, artifactUploadID(in.Name))
	if err != nil {
		return nil, err
	}
	r, size := u.Artifact, in.Size
	if in.Hash.GetValue() != "" {
		size = u.Size // the client takes its size from progress events, which repeat when it retries a block
	}
	switch err := cmp.Or(u.checkStored(size), s.mayWrite(0)); {
	case err != nil:
		return nil, err
	case r.Name != in.Name:
		return nil, ci.Errorf(ci.Conflict, "artifacts %q and %q cannot be uploaded at the same time", in.Name, r.Name)
	case in.Hash.GetValue() != "" && in.Hash.GetValue() != "sha256:"+r.File.SHA256:
		damaged := ci.Errorf(ci.Invalid, "the upload of artifact %q is damaged: its hash is sha256:%s", in.Name, r.File.SHA256)
		return nil, s.abandon(ctx, u, damaged)
	}
	if err := s.checkNew(ctx, all, r); ci.KindOf(err) == ci.Conflict || ci.KindOf(err) == ci.Exhausted {
		return nil, s.abandon(ctx, u, err) // a concurrent upload was first
	} else if err != nil {
		return nil, err
	}
	r.Created = time.Now().UTC()
	id := r.Created.UnixMicro()
	if len(all) > 0 {
		id = max(id, all[len(all)-1].ID+1) // the clocks of coordinators differ
	}
	if err := jobartifact.Add(ctx, s.cfg.Bucket, s.ownPath(), id, *r); err != nil {
		return nil, err
	}
	if err := s.checkRace(ctx, u); err != nil {
		return nil, err
	}
	s.end(ctx, u)
	return withID(id), nil
}

// checkRace withdraws an artifact that has just been added if another job has added its name meanwhile. Each job
// writes before it reads, so at least one of the two fails.
func (s session) checkRace(ctx context.Context, u *upload) error {
	all, err := s.index(ctx)
	own := slices.IndexFunc(all, func(a artifact) bool { return s.owns(a) && a.Named(u.Artifact.Name) })
	if err != nil || own < 0 {
		return err
	}
	key := all[own].Key
	err = s.checkNew(ctx, slices.DeleteFunc(all, s.owns), u.Artifact)
	if ci.KindOf(err) != ci.Conflict {
		return err
	}
	if err := s.cfg.Bucket.Delete(ctx, key); err != nil {
		return err
	}
	return s.abandon(ctx, u, err)
}

// abandon removes an upload that cannot become an artifact, and returns why.
func (s session) abandon(ctx context.Context, u *upload, why error) error {
	s.end(ctx, u)
	_ = s.cfg.Bucket.Delete(ctx, s.ownPath().Artifact(u.Artifact.File.Path)) // else it goes with the run
	return why
}

func (s session) listArtifacts(ctx context.Context, in *actionspb.ListArtifactsRequest) (*actionspb.ListArtifactsResponse, error) {
	matches, err := s.visible(ctx, func(a artifact) bool {
		return (in.NameFilter == nil || a.Named(in.NameFilter.Value)) && (in.IdFilter == nil || a.ID == in.IdFilter.Value)
	})
	list := &actionspb.ListArtifactsResponse{}
	for _, a := range matches {
		list.Artifacts = append(list.Artifacts, &actionspb.Artifact{
			WorkflowRunBackendId: string(s.Run.ID), WorkflowJobRunBackendId: a.Attempt, DatabaseId: a.ID,
			Name: a.Name, Size: a.File.Size, CreatedAt: timestamppb.New(a.Created), Digest: wrapperspb.String("sha256:" + a.File.SHA256),
		})
	}
	return list, err
}

func noArtifact(name string) error {
	return ci.Errorf(ci.NotFound, "this run has no artifact named %q", ci.Cut(name, jobartifact.MaxName))
}

func (s session) locateArtifact(ctx context.Context, in *actionspb.ArtifactRequest) (*actionspb.LocateArtifactResponse, error) {
	matches, err := s.visible(ctx, func(a artifact) bool { return a.Named(in.Name) })
	if err != nil || len(matches) == 0 {
		return nil, cmp.Or(err, noArtifact(in.Name))
	}
	return &actionspb.LocateArtifactResponse{SignedUrl: s.blobURL("artifacts/" + strconv.FormatInt(matches[0].ID, 10))}, nil
}

// deleteArtifact deletes all artifacts of a name, or an older one would reappear. A release keeps its files.
func (s session) deleteArtifact(ctx context.Context, in *actionspb.ArtifactRequest) (*actionspb.ArtifactResponse, error) {
	if err := s.mayWrite(0); err != nil {
		return nil, err
	}
	all, err := s.index(ctx)
	if all = slices.DeleteFunc(all, func(a artifact) bool { return !a.Named(in.Name) }); len(all) == 0 {
		return nil, cmp.Or(err, noArtifact(in.Name))
	}
	stored, err := s.read(ctx, all)
	if err != nil {
		return nil, err
	}
	var keys []string
	for _, a := range all {
		keys = append(keys, a.Key)
	}
	released := s.cfg.View().ReleasedArtifacts(s.Run.Tenant)
	for _, a := range stored {
		if !released[a.at.String()] {
			keys = append(keys, a.at.Artifact(a.File.Path))
		}
	}
	return withID(all[len(all)-1].ID), s.cfg.Bucket.Delete(ctx, keys...)
}

func (s session) downloadArtifact(w http.ResponseWriter, r *http.Request) error {
	id, err := pathID(r)
	if err != nil {
		return err
	}
	matches, err := s.visible(r.Context(), func(a artifact) bool { return a.ID == id })
	if err != nil || len(matches) == 0 {
		return cmp.Or(err, ci.Errorf(ci.NotFound, "this run has no artifact with the ID %d", id))
	}
	a := matches[0]
	body, err := s.cfg.Bucket.Get(r.Context(), a.at.Artifact(a.File.Path), 0, -1)
	if err != nil {
		return err
	}
	defer body.Close()
	want := func() ([]byte, error) { return hex.DecodeString(a.File.SHA256) }
	w.Header().Set("Content-Type", a.ContentType)
	w.Header().Set("Content-Disposition", "attachment; filename*=UTF-8''"+strings.ReplaceAll(url.QueryEscape(a.File.Path), "+", "%20"))
	err = send(w, r, &checkedReader{ReadCloser: body, left: a.File.Size, hash: sha256.New(), want: want}, a.File.Size)
	if errors.Is(err, errDamaged) { // the response has begun
		s.cfg.Log.WarnContext(r.Context(), "an artifact does not match its checksum", "attempt", a.at.String(), "file", a.File.Path)
	}
	return nil
}

// refuseOldArtifacts answers the protocol that GitHub turned off in January 2025. Its client
// prints the headers of a failed response, but not the body.
func refuseOldArtifacts(w http.ResponseWriter, _ *http.Request, _ jobrouter.Job) error {
	const message = "upload-artifact and download-artifact before v4 are not supported; use v4 or later"
	w.Header().Set("Slipway-Error", message)
	jobrouter.WriteJSON(w, http.StatusGone, map[string]string{"message": message})
	return nil
}
