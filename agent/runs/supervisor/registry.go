package supervisor

import (
	"path/filepath"
	"slices"

	"github.com/slipway-ci/slipway/agent/identity/mask"
	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/wire"
)

// registryConfigTarget is where a container with the host's engine finds its login for the cluster's registry.
const registryConfigTarget = "/.slipway/registry"

// registryAccess returns the attempt's access to the cluster's registry, or nil.
func (w *worker) registryAccess() runtime.Registry {
	if w.sup.deps.Registry == nil {
		return nil
	}
	return w.sup.deps.Registry(w.id)
}

// registryLogins returns the step's login for the cluster's registry, under the name by which
// its engine reaches that. A step without an engine has none.
func (w *worker) registryLogins(a *wire.Assignment) []ci.RegistryLogin {
	access, mode := w.registryAccess(), dockerMode(a)
	if access == nil || !mode.Reaches() && mode != ci.DockerPrivate {
		return nil
	}
	login := access.Login()
	if mode == ci.DockerPrivate {
		login.Registry = ci.RegistryHost
	}
	return []ci.RegistryLogin{login}
}

// withRegistryLogin returns a copy of creds that also has the login for the cluster's registry.
func (w *worker) withRegistryLogin(a *wire.Assignment, creds *ci.Credentials) *ci.Credentials {
	all := *creds
	all.Registries = slices.Concat(w.registryLogins(a), creds.Registries)
	return &all
}

// localMasker masks the values that a step receives without a coordinator. It is nil if there are none.
func (w *worker) localMasker(a *wire.Assignment) *mask.Masker {
	if w.registryLogins(a) != nil || a.Step.Actions != nil || w.network(a).HasLogin() {
		return w.maskerFor(a, &ci.Credentials{})
	}
	return nil
}

// startsLoggedIn reports whether the step's DOCKER_CONFIG has the login for the cluster's registry.
func startsLoggedIn(s *ci.Step) bool { return s.Docker == ci.DockerPrivate || s.Actions != nil }

// deliverAll writes the step's credentials, with its login for the cluster's registry.
func (w *worker) deliverAll(a *wire.Assignment, creds *ci.Credentials) (delivery, error) {
	dir, logins := w.secretsDir(), w.registryLogins(a)
	err := dir.saveLogins(creds.Registries)
	if err != nil {
		return delivery{}, err
	}
	if startsLoggedIn(&a.Step) {
		creds = w.withRegistryLogin(a, creds)
	}
	out, err := dir.deliver(&a.Step, creds)
	if err != nil || logins == nil {
		return out, err
	}
	out.paths["SLIPWAY_REGISTRY"] = logins[0].Registry + "/" + string(a.Tenant)
	if !a.Step.Docker.Reaches() || startsLoggedIn(&a.Step) {
		return out, nil
	}
	// DOCKER_CONFIG would hide the logins and plugins that the image or the host provides.
	config := filepath.Join(string(dir), "registry")
	out.paths["SLIPWAY_REGISTRY_CONFIG"] = config
	if executorOf(&a.Step) == ci.ExecutorDocker {
		out.paths["SLIPWAY_REGISTRY_CONFIG"] = registryConfigTarget
		out.mounts = append(out.mounts, runtime.Mount{Source: config, Target: registryConfigTarget})
		out.readable = append(out.readable, config)
	}
	return out, writePrivate(config, map[string][]byte{"config.json": dockerConfig(w.withRegistryLogin(a, creds).Registries)})
}
