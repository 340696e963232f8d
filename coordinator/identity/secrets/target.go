package secrets

import (
	"context"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

// addDeploymentSecrets adds the secrets of the deployment that an attempt runs beside, but
// not its registry logins.
func (l *Releaser) addDeploymentSecrets(ctx context.Context, v *state.View, r *ci.Run, at *ci.Attempt, c *ci.Credentials) error {
	if at.Target == nil || at.Target.Tenant != r.Tenant {
		return nil
	}
	d := v.TargetDeployment(r, at)
	if d == nil { // without the values, a restarted agent could not mask them
		return missing("deployment %d of %s no longer exists", at.Target.Deployment, at.Target)
	}
	deployed, err := l.Vault.deploymentCredentials(ctx, v, d, true) // the step does not get the logins
	if err != nil {
		return err
	}
	for name, value := range deployed.Secrets {
		c.Secrets[ci.DeploymentSecret(name)] = value
	}
	for variable, value := range d.Config.Composed {
		c.Secrets[service.ComposedSecret(variable)] = []byte(value.Render(deployed.Secrets))
	}
	return nil
}
