package pipeline

import (
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/delivery/promotion"
	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

func (b *bed) current(k service.Key) *service.Deployment {
	return b.view().Deployment(k, b.view().Service(k).Current)
}

func (b *bed) restart(k service.Key) {
	b.must(&state.StartDeployment{ID: "restart", Key: k, Kind: service.KindRestart})
	b.settle()
}

func TestRollbackAfterARotation(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		secrets Secrets
		revoke  bool
		to      int
		release string
		version int
	}{
		"current":                               {secrets: SecretsCurrent, release: "r1", version: 2},
		"previous":                              {secrets: SecretsPrevious, release: "r2", version: 1},
		"default":                               {release: "r1", version: 2},
		"previous after a revocation":           {secrets: SecretsPrevious, revoke: true, release: "r1", version: 2},
		"a named deployment after a revocation": {secrets: SecretsPrevious, revoke: true, to: 1, release: "r1", version: 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			b := newBed(t, plainFile)
			b.ship(nil)
			b.ship(nil)
			b.rotateSecret()
			if tt.revoke {
				b.revokeSecret()
			}
			if outdated := OutdatedSecrets(b.view(), b.current(prod)); len(outdated) != 1 {
				t.Errorf("before the restart, the outdated secrets are %v", outdated)
			}
			b.restart(prod)
			b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback, Secrets: tt.secrets, Restores: tt.to})
			b.settle()
			release, version := serving(b.view(), prod).Name(), b.current(prod).Secrets[0].Version
			if release != tt.release || version != tt.version {
				t.Errorf("prod runs %s with version %d, want %s with version %d", release, version, tt.release, tt.version)
			}
		})
	}
}

func TestARotationAloneIsNotRolledBack(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.rotateSecret()
	b.restart(prod)
	_, err := b.Request(t.Context(), Request{Key: prod, Via: promotion.ViaRollback, Actor: person("bob")})
	b.refuses(err, "differ only in their secrets; to restore those, pass --secrets previous")
}

func TestAutomaticRollbackKeepsTheCurrentSecrets(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.rotateSecret()
	b.badTests[b.push(nil)] = true
	b.settle()
	b.expect(beta, "r1", "r1 succeeded, r2 rolled_back")
	if version := b.current(beta).Secrets[0].Version; version != 2 {
		t.Errorf("the rollback has version %d of the secret", version)
	}
}

func TestARevokedAndRemovedSecretRefusesARollback(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.rotateSecret()
	b.revokeSecret()
	b.ship(nil)
	b.must(&state.RemoveSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "db"}})
	_, err := b.Request(t.Context(), Request{Key: prod, Via: promotion.ViaRollback, Secrets: SecretsPrevious, Actor: person("bob")})
	b.refuses(err, "version 1 of secret db is revoked")
}

func TestVerificationIsNeverCopied(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	expect := func(when string, want service.Verification) {
		t.Helper()
		if got := b.current(prod).OwnVerification(); got != want {
			t.Fatalf("%s, the verification is %q, want %q", when, got, want)
		}
	}
	b.ship(nil)
	second := b.ship(nil)
	b.ship(nil)
	expect("after a promotion", service.VerificationPassed)
	b.restart(prod)
	expect("after a restart", "")

	b.badTests[second] = true
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.reach(prod, promotion.Verifying)
	expect("while a rollback is verified", "")
	b.settle()
	expect("after its verification has failed", service.VerificationFailed)
	b.expect(prod, "r2", "r1 succeeded, r2 succeeded, r3 succeeded, r2 failed")
	b.attends(prod, "r2 was restored in prod, but fails its verification [retry_run r2, rollback r1]")
	b.judges("r2", "")

	b.badTests[second] = false
	b.retry(b.last(prod))
	b.settle()
	expect("after a retry", service.VerificationPassed)
}

func TestARollbackDoesNotWaitForTheVerificationOfAnother(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	for range 3 {
		b.ship(nil)
	}
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.reach(prod, promotion.Verifying)
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback})
	b.settle()
	b.expect(prod, "r1", "r1 succeeded, r2 succeeded, r3 succeeded, r2 canceled, r1 succeeded")
}

func TestARollbackRestoresARemovedSecretOnlyOnRequest(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	b.ship(files{serviceFile: strings.Replace(plainFile, ", secrets: [db]", "", 1)})
	b.must(&state.RemoveSecret{ID: ci.SecretID{Tenant: "shop", Kind: ci.SecretValue, Name: "db"}})
	_, err := b.Request(t.Context(), Request{Key: prod, Via: promotion.ViaRollback, Actor: person("bob")})
	b.refuses(err, "secret db is missing")
	b.contains(RollbackOptions(b.view(), prod, 0)[1].Description, "r1 with the value of the removed secret db")
	b.ask("bob", Request{Key: prod, Via: promotion.ViaRollback, Secrets: SecretsPrevious})
	b.settle()
	removed := RemovedSecrets(b.view(), b.current(prod))
	if len(removed) != 1 {
		t.Errorf("after the rollback, the removed secrets are %v", removed)
	}
}

func TestRevocationCoversAnOverriddenSecret(t *testing.T) {
	t.Parallel()
	b := newBed(t, plainFile)
	b.ship(nil)
	override := ci.SecretID{Tenant: "shop", Kind: ci.EnvironmentSecret("prod"), Name: "db"}
	b.must(&state.SetSecret{ID: override, Value: ci.Sealed{Key: "dk", Data: []byte("new")}})
	revocation := &state.RevokeSecret{ID: override, Version: 1}
	b.must(revocation)
	b.elect()
	if revocation.Changes(b.view()) {
		t.Error("repeating the revocation would change the state")
	}
	b.ship(nil)
	for k, want := range map[service.Key]ci.SecretKind{prod: override.Kind, beta: ci.SecretValue} {
		b.ask("bob", Request{Key: k, Via: promotion.ViaRollback, Secrets: SecretsPrevious})
		b.settle()
		release := serving(b.view(), k).Name()
		pinned := b.current(k).Secrets[0].ID
		if release != "r1" || pinned.Kind != want {
			t.Errorf("%s runs %s with %s, want r1 with the kind %s", k, release, pinned, want)
		}
	}
	b.must(&state.RemoveSecret{ID: override})
	first := b.view().Deployment(prod, 1)
	if state.IsRevoked(b.view(), first, first.Secrets[0]) {
		t.Error("the tenant's secret is still revoked without the override")
	}
}
