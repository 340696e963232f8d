// Package localimages tells hosts which of the images that are in no registry can still be deployed. They release the others.
package localimages

import (
	"context"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/fleet/orders"
	"github.com/slipway-ci/slipway/shared/hosting/releaseimage"
	"github.com/slipway-ci/slipway/shared/service"
)

// Service answers agents on the node port.
type Service struct {
	View func() *state.View
	// CatchUp waits until View has every acknowledged write. A host would delete the image of a release that the answer lacks.
	CatchUp func(context.Context) error
	AgentOf func(*http.Request) (ci.AgentID, error)
}

// Mount adds the service to the node port.
func (s Service) Mount(mux *http.ServeMux) { orders.LocalImages.Mount(mux, s.AgentOf, s.list) }

func (s Service) list(ctx context.Context, agent ci.AgentID, _ orders.None) ([]releaseimage.Local, error) {
	err := s.CatchUp(ctx)
	if err != nil {
		return nil, err
	}
	return For(s.View(), agent)
}

// For returns the images of the tenants that an agent serves. It refuses in a new cluster that has not admitted the
// agent, because a snapshot may be about to bring the releases back.
func For(v *state.View, id ci.AgentID) ([]releaseimage.Local, error) {
	agent := v.Agent(id)
	awaitsSnapshot := v.Node(string(id)) == nil && len(v.Environments()) == 0
	if agent == nil || v.Pool(agent.Pool) == nil || awaitsSnapshot {
		return nil, ci.Errorf(ci.Unavailable, "the cluster does not know the releases of agent %s yet", id)
	}
	found := collection{pool: v.Pool(agent.Pool), proven: map[string]bool{}}
	for _, tenant := range v.Tenants() {
		for _, name := range v.ServiceNames(tenant.ID) {
			for _, r := range v.Releases(name) {
				found.add(r, false)
			}
		}
	}
	for _, s := range v.Services() { // these include databases
		for _, d := range v.Deployments(s.Key) {
			found.add(v.Release(d.Release), d.Phase == service.PhaseSucceeded)
		}
	}
	for _, volume := range v.Volumes() {
		found.addSetup(volume.Setup)
	}
	for _, backup := range state.DataOf(v).AllTransfers() {
		found.addSetup(backup.Setup)
	}
	var images []releaseimage.Local
	for _, image := range slices.Sorted(maps.Keys(found.proven)) {
		images = append(images, releaseimage.Local{ID: image, Proven: found.proven[image]})
	}
	return images, nil
}

type collection struct {
	pool   *ci.Pool
	proven map[string]bool // by image ID
}

func (c collection) add(r *service.Release, proven bool) {
	if r != nil && r.Deleted == nil && strings.HasPrefix(r.Digest, "sha256:") && c.pool.Serves(r.Tenant) {
		c.proven[r.Digest] = c.proven[r.Digest] || proven
	}
}

// addSetup adds the image that has written some data, and that a restore or an upgrade may need to read it.
func (c collection) addSetup(setup *service.VolumeSetup) {
	if setup != nil {
		c.add(&setup.Release, false)
	}
}
