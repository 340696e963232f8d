package tenantcmd

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/proto/slipway/v1/slipwayv1connect"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"
)

const imageRowTimeout = 10 * time.Second

// imageBytes returns the value of --images.
func (l *limitFlags) imageBytes() (int64, error) {
	if l.images == "0" {
		return 0, nil
	}
	bytes, err := spec.ParseSize(l.images)
	if err != nil || bytes < 1<<20 {
		return 0, cli.Usagef("cannot use --images %q: it must look like 512Mi or 50Gi, or be 0 for the cluster's default", l.images)
	}
	return bytes, nil
}

func (l *limitFlags) setImageQuota(ctx context.Context, env *cli.Env, tenant string) (*pb.SetImageQuotaResponse, error) {
	bytes, err := l.imageBytes()
	if err != nil {
		return nil, err
	}
	images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient)
	if err != nil {
		return nil, err
	}
	return images.SetImageQuota(ctx, &pb.SetImageQuotaRequest{Tenant: tenant, QuotaBytes: bytes})
}

// imageRow has no values if the bucket is unavailable. The other limits do not need it.
func imageRow(ctx context.Context, env *cli.Env, tenant string) []string {
	if images, err := cli.Service(env, slipwayv1connect.NewImageServiceClient); err == nil {
		ctx, cancel := context.WithTimeout(ctx, imageRowTimeout)
		defer cancel()
		if res, err := images.ListImages(ctx, &pb.ListImagesRequest{Tenant: tenant, PageSize: 1}); err == nil {
			return []string{"images", ci.Size(res.GetUsedBytes()), ci.Size(res.GetQuotaBytes())}
		}
	}
	return []string{"images", "unknown", "unknown"}
}
