package api

import (
	"context"
	"fmt"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// releaseService serves ReleaseService.
type releaseService struct{ a *API }

// DeleteReleases deletes releases, and then frees their images. Naming a deleted release repeats the second part.
func (s releaseService) DeleteReleases(ctx context.Context, req *pb.DeleteReleasesRequest) (*pb.DeleteReleasesResponse, error) {
	v := s.a.cfg.Store.View()
	name, tenant, err := s.a.findServiceName(ctx, v, req.GetTenant(), req.GetService())
	if err != nil {
		return nil, err
	}
	res := &pb.DeleteReleasesResponse{Service: name}
	var selected []*service.Release
	byName := len(req.GetReleases()) > 0
	byAge := req.Keep != nil
	switch {
	case byName == byAge:
		err = ci.FieldErrorf(ci.Invalid, "releases", "give either the releases to delete or the number to keep")
	case req.GetKeep() < 0:
		err = ci.FieldErrorf(ci.Invalid, "keep", "the number of releases to keep cannot be negative")
	case byName:
		selected, err = namedReleases(v, name, req.GetReleases())
	default:
		selected, res.Skipped = oldReleases(v, name, int(req.GetKeep()))
	}
	if err != nil {
		return nil, err
	}
	op := &state.DeleteReleases{}
	for _, r := range selected {
		op.Releases = append(op.Releases, r.ID)
		res.Deleted = append(res.Deleted, r.Name())
	}
	if req.GetDryRun() || len(selected) == 0 {
		return res, nil
	}
	err = s.a.propose(ctx, "", op)
	if err != nil {
		return nil, err
	}
	freed, err := s.a.cfg.Images.FreeReleased(ctx, v.Tenant(tenant), s.a.cfg.Caller(ctx).Actor, selected)
	if err != nil {
		return nil, fmt.Errorf("the releases are deleted, but their images are not; run `slipway image gc`: %w", err)
	}
	res.FreedBytes = freed.Bytes
	res.Warnings = freed.Remaining
	return res, nil
}

// namedReleases returns each named release once, or an error if one is unknown or in use.
func namedReleases(v *state.View, serviceName string, names []string) ([]*service.Release, error) {
	var list []*service.Release
	for _, name := range names {
		r := v.FindRelease(serviceName, name)
		if r == nil {
			return nil, ci.FieldErrorf(ci.NotFound, "releases",
				"service %s has no release %q; `slipway release ls` lists them", serviceName, ci.Cut(name, maxName))
		}
		if slices.Contains(list, r) {
			continue
		}
		err := state.CheckDeleteRelease(v, r)
		if err != nil {
			return nil, err
		}
		list = append(list, r)
	}
	return list, nil
}

// oldReleases divides all but the newest releases into the unused ones and the others.
func oldReleases(v *state.View, serviceName string, keep int) (unused []*service.Release, skipped []*pb.SkippedRelease) {
	all := state.AvailableReleases(v, serviceName)
	for _, r := range all[min(keep, len(all)):] {
		use := state.UseOfRelease(v, r)
		if use == nil {
			unused = append(unused, r)
		} else {
			skipped = append(skipped, &pb.SkippedRelease{Name: r.Name(), Reason: use.Reason})
		}
	}
	return unused, skipped
}
