package api

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"regexp"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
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
	have, err := a.cfg.Uploads.Stat(ctx, key)
	switch {
	case err == nil && float64(have.Size) == req.GetSize() && a.archiveIntact(ctx, key, sum):
		return &pb.CreateUploadResponse{Exists: true}, nil
	case err != nil && ci.KindOf(err) != ci.NotFound:
		return nil, err
	}
	url, err := a.cfg.Uploads.PutURL(ctx, key, uploadTTL)
	if err != nil {
		return nil, err
	}
	return &pb.CreateUploadResponse{Url: url}, nil
}

// archiveIntact reports whether a stored archive has its checksum, which the store does not verify on upload.
// An archive that cannot be read in time counts as damaged, because sending it again is always safe.
func (a *API) archiveIntact(ctx context.Context, key, sum string) bool {
	ctx, cancel := context.WithTimeout(ctx, archiveCheckTimeout)
	defer cancel()
	content, err := a.cfg.Uploads.Get(ctx, key, 0, -1)
	if err != nil {
		return false
	}
	defer content.Close()
	hash := sha256.New()
	_, err = io.Copy(hash, content)
	return err == nil && hex.EncodeToString(hash.Sum(nil)) == sum
}
