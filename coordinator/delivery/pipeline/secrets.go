package pipeline

import (
	"fmt"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// Secrets says which secret versions a rollback deploys. Empty is SecretsCurrent.
type Secrets string

// The values of Secrets.
const (
	// SecretsPrevious restores the versions of the earlier deployment, and counts a rotation as something to undo.
	SecretsPrevious Secrets = "previous"
	// SecretsCurrent restores the previous release or configuration, with today's versions.
	SecretsCurrent Secrets = "current"
)

// ParseSecrets returns the Secrets that a user has named.
func ParseSecrets(text string) (Secrets, error) {
	secrets := Secrets(text)
	if secrets != "" && secrets != SecretsPrevious && secrets != SecretsCurrent {
		return "", ci.FieldErrorf(ci.Invalid, "secrets", "secrets cannot be %q; use current or previous", ci.Cut(text, 40))
	}
	return secrets, nil
}

// OutdatedSecret is a secret of which a deployment has an older version than a new deployment would get.
type OutdatedSecret struct {
	Current *ci.Secret
	// Deployed has another ID if Current overrides that secret.
	Deployed service.PinnedSecret
}

// OutdatedSecrets returns the outdated secrets of a deployment, which may be nil. A workflow always gets the current
// versions, and a database uses its registry logins only to pull its image, so neither has any.
func OutdatedSecrets(v *state.View, d *service.Deployment) (list []OutdatedSecret) {
	if d == nil || d.Config.Workflow != "" || d.Config.Runs != "" {
		return nil
	}
	for _, s := range SecretsOf(v, d.Key, v.Release(d.Release)) {
		i := slices.IndexFunc(d.Secrets, s.pinnedAs)
		if i >= 0 && s.Found != nil && d.Secrets[i] != (service.PinnedSecret{ID: s.Found.ID, Version: s.Found.Version}) {
			list = append(list, OutdatedSecret{Current: s.Found, Deployed: d.Secrets[i]})
		}
	}
	return list
}

// RemovedSecrets returns the secrets whose values a deployment has, and for which a new deployment would get none.
func RemovedSecrets(v *state.View, d *service.Deployment) (list []ci.SecretID) {
	if len(d.Secrets) == 0 || d.Config.Workflow != "" || d.Config.Runs != "" {
		return nil
	}
	for _, s := range SecretsOf(v, d.Key, v.Release(d.Release)) {
		i := slices.IndexFunc(d.Secrets, s.pinnedAs)
		if i >= 0 && s.Found == nil {
			list = append(list, d.Secrets[i].ID)
		}
	}
	return list
}

func (s Secret) pinnedAs(pinned service.PinnedSecret) bool {
	return pinned.ID.Name == s.Name && (pinned.ID.Kind == ci.SecretRegistry) == s.Registry
}

// String returns a text such as "version 1 of api-key instead of version 2".
func (s OutdatedSecret) String() string {
	name := s.Current.ID.Name
	if s.Deployed.ID != s.Current.ID {
		return "the " + name + " that another secret now overrides"
	}
	return fmt.Sprintf("version %d of %s instead of version %d", s.Deployed.Version, name, s.Current.Version)
}

// RollbackOption is the effect of a rollback with one value of Secrets.
type RollbackOption struct {
	Secrets Secrets
	// To is the deployment that it restores, or 0 if it is impossible.
	To          int
	Description string
}

// RollbackOptions returns the effects of SecretsCurrent and SecretsPrevious, or nil if they are the same.
// number is Request.Restores.
func RollbackOptions(v *state.View, k service.Key, number int) []RollbackOption {
	current := describeRollback(v, k, number, SecretsCurrent)
	previous := describeRollback(v, k, number, SecretsPrevious)
	if current.Description == previous.Description || current.To+previous.To == 0 {
		return nil
	}
	return []RollbackOption{current, previous}
}

func describeRollback(v *state.View, k service.Key, number int, secrets Secrets) RollbackOption {
	target := v.Deployment(k, number)
	if number == 0 {
		target = pickRollback(v, k, false, secrets)
	}
	if target == nil {
		return RollbackOption{Secrets: secrets, Description: "there is no earlier release or configuration"}
	}
	d, err := v.PlanDeployment(&state.StartDeployment{
		Key: k, Kind: service.KindRollback, Restores: target.Number, CurrentSecrets: secrets == SecretsCurrent, Supersede: true,
	})
	if err != nil {
		return RollbackOption{Secrets: secrets, Description: err.Error()}
	}
	var older []string
	for _, s := range OutdatedSecrets(v, d) {
		older = append(older, s.String())
	}
	for _, id := range RemovedSecrets(v, d) {
		older = append(older, "the value of the removed "+id.String())
	}
	if len(older) == 0 {
		older = []string{"the current secrets"}
	}
	description := v.Release(d.Release).Name() + " with " + strings.Join(older, ", and ")
	return RollbackOption{Secrets: secrets, To: target.Number, Description: description}
}
