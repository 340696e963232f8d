package api

import (
	"context"
	"net/http"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/slipway-ci/slipway/coordinator/builds/registry"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

type imageService struct{ *API }

// withRegistry serves /v2/ on every coordinator, without the body limit and the cookies of RPCs.
func (a *API) withRegistry(next http.Handler) http.Handler {
	images := a.cfg.Images.UserHandler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v2" || strings.HasPrefix(r.URL.Path, "/v2/") {
			images.ServeHTTP(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

// ListImages lists a tenant's images by repository, newest first.
func (s imageService) ListImages(ctx context.Context, req *pb.ListImagesRequest) (*pb.ListImagesResponse, error) {
	t, err := s.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	images, err := s.cfg.Images.Images(ctx, t, req.GetRepository())
	if err != nil {
		return nil, err
	}
	res := &pb.ListImagesResponse{Tenant: string(t.ID), QuotaBytes: s.cfg.Images.Quota(t), Registry: s.cfg.Images.Address()}
	for _, i := range images {
		res.Images = append(res.Images, &pb.Image{
			Repository: i.Repository, Digest: i.Digest, Ref: ci.RegistryHost + "/" + i.Repository + "@" + i.Digest, Tags: i.Tags,
			SizeBytes: i.Size, PushedAt: timestamppb.New(i.PushedAt), PushedBy: i.PushedBy, Run: string(i.Run), Trust: i.Trust.String(),
			Releases: i.Releases, MediaType: i.MediaType,
		})
	}
	res.UsedBytes, err = s.cfg.Images.Used(ctx, t)
	return res, err
}

// DeleteImage deletes a tag, or an image with all its tags.
func (s imageService) DeleteImage(ctx context.Context, req *pb.DeleteImageRequest) (*pb.DeleteImageResponse, error) {
	t, err := s.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	who := s.cfg.Caller(ctx)
	caller := registry.Caller{Actor: who.Actor, Role: who.roleIn(t.ID), Tenant: t.ID}
	return &pb.DeleteImageResponse{}, s.cfg.Images.Delete(ctx, t, caller, req.GetImage())
}

// CollectImages deletes a tenant's unused images without waiting for the end of their retention period.
func (s imageService) CollectImages(ctx context.Context, req *pb.CollectImagesRequest) (*pb.CollectImagesResponse, error) {
	t, err := s.tenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	done, err := s.cfg.Images.Collect(ctx, t, s.cfg.Caller(ctx).Actor, registry.CollectOptions{Early: true, DryRun: req.GetDryRun()})
	if err != nil {
		return nil, err
	}
	return &pb.CollectImagesResponse{Images: int32(done.Images), Blobs: int32(done.Blobs), FreedBytes: done.Bytes}, nil
}

// SetImageQuota limits the size of a tenant's images, and returns the limit that now applies.
func (s imageService) SetImageQuota(ctx context.Context, req *pb.SetImageQuotaRequest) (*pb.SetImageQuotaResponse, error) {
	t, unlock, err := s.lockTenant(ctx, req.GetTenant())
	if err != nil {
		return nil, err
	}
	defer unlock()
	if req.BaseQuotaBytes != nil && req.GetBaseQuotaBytes() != s.cfg.Images.Quota(t) {
		return nil, errChangedSinceRead("the image quota of " + string(t.ID))
	}
	changed, err := s.save(ctx, &state.SetImageQuota{Tenant: t.ID, Bytes: req.GetQuotaBytes()})
	if err != nil {
		return nil, err
	}
	updated := *t
	updated.ImageQuota = req.GetQuotaBytes()
	return &pb.SetImageQuotaResponse{Tenant: string(t.ID), QuotaBytes: s.cfg.Images.Quota(&updated), Changed: changed}, nil
}
