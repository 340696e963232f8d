// Package deploy creates releases and starts deployments. Its callers have
// authenticated the actor and authorized the tenant.
package deploy

import (
	"bytes"
	"context"
	"encoding/json"
	"time"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/id"
	"github.com/slipway-ci/slipway/shared/service"
	"github.com/slipway-ci/slipway/shared/spec"
)

// keepFailed is how long an instance of a failed deployment stays for investigation.
const keepFailed = 2 * time.Hour

// Deployer is the API's way to change what an environment runs.
type Deployer struct {
	Store    interface{ View() *state.View }
	Proposer state.Proposer
}

// Request describes a deployment to start.
type Request struct {
	Tenant ci.TenantID
	Actor  ci.Actor
	Key    service.Key
	Kind   service.DeploymentKind
	// Release is what KindDeploy deploys. One from NewRelease is stored first.
	Release *service.Release
	// Restores is the deployment that KindRollback restores; 0 selects the previous one.
	Restores int
	Note     string
	// IdempotencyKey makes a repeated request return the first one's deployment. It may be empty.
	IdempotencyKey string
}

// NewRelease returns the release of a file and an image. If the image is a digest and the
// tenant has an identical release, that is returned. Otherwise the result has no number yet.
// A tag never matches, because it may have moved.
func NewRelease(v *state.View, tenant ci.TenantID, file *service.File, image, idempotencyKey string) (*service.Release, error) {
	if image != "" {
		if err := spec.CheckImage(image); err != nil {
			return nil, err
		}
	}
	want, err := json.Marshal(file)
	if err != nil {
		return nil, err
	}
	for _, r := range v.Releases(file.Service) {
		if r.Tenant != tenant || r.Digest != image || image == "" {
			continue
		}
		if have, err := json.Marshal(&r.File); err == nil && bytes.Equal(have, want) {
			return r, nil
		}
	}
	return &service.Release{ID: derivedID("release", tenant, idempotencyKey), Service: file.Service, Tenant: tenant, File: *file, Image: image}, nil
}

// derivedID returns an ID that is the same for each request with a key, and random without one.
func derivedID(kind string, tenant ci.TenantID, key string) string {
	if key == "" {
		return id.New()
	}
	return id.Hash(kind + "\x00" + string(tenant) + "\x00" + key)[:26]
}

// Start starts a deployment. When it returns, the local state contains it.
func (d Deployer) Start(ctx context.Context, req Request) (*service.Deployment, error) {
	v := d.Store.View()
	op := &state.StartDeployment{
		ID: derivedID("deployment", req.Tenant, req.IdempotencyKey), Key: req.Key, Kind: req.Kind, Restores: req.Restores, Note: req.Note,
		Supersede: req.Kind == service.KindRollback,
	}
	if earlier := v.DeploymentByID(req.Key, op.ID); earlier != nil {
		return earlier, nil
	}
	env := v.Environment(req.Key.Environment)
	if env == nil {
		_, err := v.PlanDeployment(op)
		return nil, err
	}
	if env.Tier != service.TierProduction && req.Kind == service.KindDeploy {
		op.KeepFailed = keepFailed
	}
	if req.Kind == service.KindDeploy {
		if err := d.storeRelease(ctx, v, req); err != nil {
			return nil, err
		}
		op.Release = req.Release.ID
	}
	if _, err := d.Proposer.Propose(ctx, state.Command{Actor: req.Actor, Op: op}); err != nil {
		return nil, err
	}
	started := d.Store.View().DeploymentByID(req.Key, op.ID)
	if started == nil {
		return nil, ci.Errorf(ci.Conflict, "service %s was removed while it was being deployed", req.Key)
	}
	return started, nil
}

func (d Deployer) storeRelease(ctx context.Context, v *state.View, req Request) error {
	switch settings := req.Release.File.For(req.Key.Environment); {
	case settings.Sandbox != nil && req.Key.Sandbox == "":
		return ci.FieldErrorf(ci.Invalid, "environment", "environment %s holds the sandboxes of %s, which pull requests deploy", req.Key.Environment, req.Key.Service)
	case settings.Config.Workflow == "" && req.Release.Image == "":
		return ci.FieldErrorf(ci.Invalid, "image", "name the image to deploy with --image, or an existing release with --release")
	case v.Release(req.Release.ID) != nil:
		return nil
	}
	_, err := d.Proposer.Propose(ctx, state.Command{Actor: req.Actor, Op: &state.CreateRelease{Release: *req.Release}})
	return err
}
