package api

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

var sha256Form = regexp.MustCompile(`^[0-9a-f]{64}$`)

const (
	maxUpload = 4 << 30 // bytes of a source archive
	uploadTTL = 15 * time.Minute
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
	case err == nil && float64(have.Size) == req.GetSize():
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
