package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var sha256Form = regexp.MustCompile(`^[0-9a-f]{64}$`)

const (
	maxUpload = 4 << 30 // bytes of a source archive
	uploadTTL = 15 * time.Minute
	// archiveCheckTimeout bounds the reading of a stored archive, well within the server's write timeout.
	archiveCheckTimeout = 20 * time.Second
)

// CreateUpload returns a URL to upload a source archive to, unless the archive already exists.
func (a *API) CreateUpload(ctx context.Context, req *pb.CreateUploadRequest) (*pb.CreateUploadResponse, error) {
	t, err := a.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	sum := strings.ToLower(req.GetSha256())
	if !sha256Form.MatchString(sum) {
		return nil, ci.FieldErrorf(ci.Invalid, "sha256", "%q is not a sha256 in hex", sum)
	}
	if size := req.GetSize(); size < 1 || size > maxUpload {
		return nil, ci.FieldErrorf(ci.Invalid, "size", "cannot accept an archive of %.0f bytes: the limit is %d", size, int64(maxUpload))
	}
	key := logpath.Source(a.cfg.Root, t.ID, sum)
	layers := a.acceptsLayers(ctx)
	have, err := a.cfg.Uploads.Stat(ctx, key)
	switch {
	case err == nil && float64(have.Size) == req.GetSize() && a.archiveIntact(ctx, key, have, sum):
		return &pb.CreateUploadResponse{Exists: true, AcceptsLayers: layers}, nil
	case err != nil && ci.KindOf(err) != ci.NotFound:
		return nil, err
	}
	url, err := a.cfg.Uploads.PutURL(ctx, key, uploadTTL)
	if err != nil {
		return nil, err
	}
	return &pb.CreateUploadResponse{Url: url, AcceptsLayers: layers}, nil
}

// layersLevel is the log level from which every coordinator can read an archive that is a layer.
const layersLevel = 10

// acceptsLayers reports whether every node can read such an archive.
func (a *API) acceptsLayers(ctx context.Context) bool {
	if a.cfg.PreferLevel != nil {
		_ = a.cfg.PreferLevel(ctx, layersLevel) // after a failure, the client sends a complete archive
	}
	v := a.cfg.Store.View()
	lacks := func(agent *ci.Agent) bool {
		return !agent.Away() && !slices.Contains(agent.Capabilities, ci.CapSourceLayers)
	}
	return v.Level() >= layersLevel && !slices.ContainsFunc(v.Agents(), lacks)
}

// maxIntactArchives is how many verified archives a coordinator remembers.
const maxIntactArchives = 10_000

// archiveIntact reports whether a stored archive has its checksum, which the store does not verify on upload.
// An archive that cannot be read in time counts as damaged, because sending it again is always safe.
// Each layer's upload offers its base again, so a version of an object is read only once.
func (a *API) archiveIntact(ctx context.Context, key string, stored objectstore.Object, sum string) bool {
	verified, _ := a.intactArchives.Get(key)
	if verified.ETag != "" && verified.ETag == stored.ETag && verified.ModTime.Equal(stored.ModTime) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, archiveCheckTimeout)
	defer cancel()
	content, err := a.cfg.Uploads.Get(ctx, key, 0, -1)
	if err != nil {
		return false
	}
	defer content.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, content)
	intact := err == nil && hex.EncodeToString(hash.Sum(nil)) == sum
	if intact {
		a.intactArchives.Put(key, stored, 1)
	}
	return intact
}
