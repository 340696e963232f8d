package state

import (
	"fmt"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// This file simulates the rotation of secrets and database passwords, and the rollbacks that follow.

// playRotations adds about n entries.
func (g *logGenerator) playRotations(n int) {
	end := len(g.log.Entries) + n
	for len(g.log.Entries) < end {
		g.passTime()
		oneOf(g, g.rotateSecret, g.rotatePassword)(g.serviceKey())
	}
}

// rotateSecret deploys two versions of a secret, and returns to the deployment that had the first.
func (g *logGenerator) rotateSecret(key service.Key) {
	tenant := tenantOfLink(ci.RepoID(key.Service))
	override := ci.SecretID{Tenant: tenant, Kind: ci.EnvironmentSecret(key.Environment), Name: g.newID()}
	first := override
	if g.oneIn(2) {
		first.Kind = ci.SecretValue
	}
	for _, id := range []ci.SecretID{first, override} {
		g.propose(&SetSecret{ID: id, Value: ci.Sealed{Key: string(tenant), Data: []byte(g.newID())}, Protected: new(false)})
		g.deployConfig(tenant, key, service.Config{Replicas: 1, Secrets: map[string]string{"KEY": id.Name}})
		g.reconcile(key)
	}
	if !g.oneIn(3) {
		g.propose(&RevokeSecret{ID: override, Version: g.store.View().Secret(override).Version})
	}
	if g.oneIn(4) {
		g.propose(&RemoveSecret{ID: override})
	}
	g.requestRollback(key)
}

// requestRollback plays a user's rollback until it ends.
func (g *logGenerator) requestRollback(key service.Key) {
	v := g.store.View()
	s := v.Service(key)
	if s == nil || v.Deployment(key, s.Last-1) == nil {
		return
	}
	d := v.Deployment(key, s.Last-1)
	request := promotion.Request{
		ID: g.newID(), Key: key, Release: d.Release, Via: promotion.ViaRollback, Restores: d.Number, Requester: "bo", CurrentSecrets: g.oneIn(3),
	}
	g.propose(&RequestPromotion{Request: request, Decision: *g.decision(), Own: true, KeepWaiting: true})
	for range 6 {
		g.advancePromotion(g.store.View())
	}
	g.propose(&CancelPromotion{ID: request.ID})
}

// rotatePassword deploys a service with a database, and rotates the password of the running server.
func (g *logGenerator) rotatePassword(key service.Key) {
	db := service.Database{Name: "db", Type: service.Postgres, Image: fmt.Sprintf("sha256:%064d", 1)}
	companion := key.Companion(db.Name)
	g.deployConfig(tenantOfLink(ci.RepoID(key.Service)), key, service.Config{Replicas: 1, Databases: []service.Database{db}})
	g.reconcile(key)
	g.reconcile(companion)
	id := g.newID()
	g.propose(&RotateDatabasePassword{ID: id, Key: companion, Password: ci.Sealed{Key: "shop", Data: []byte(id)}, Live: true})
	server := g.store.View().Service(companion)
	if server == nil {
		return
	}
	for _, in := range server.Instances {
		status := service.Status{State: service.StateHealthy, PasswordID: oneOf(g, id, id, id, ""), PasswordError: oneOf(g, "", "", "", "it is too short")}
		g.report(in.Agent, service.Report{Instances: []service.InstanceReport{{ID: in.ID, Key: companion, Status: status}}})
	}
	g.reconcile(companion)
	owner := g.store.View().Service(key)
	if g.oneIn(3) {
		g.propose(&EndDeployment{Key: key, Number: owner.Target, Phase: service.PhaseFailed})
	}
	g.reconcile(key)
}
