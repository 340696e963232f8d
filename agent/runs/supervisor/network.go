package supervisor

import (
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/agent/runs/stepinit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
	"github.com/slipway-ci/slipway/shared/wire"
)

// GetsProxyLogin reports whether an attempt and its private engine may know the password of the host's proxy.
func GetsProxyLogin(a *wire.Assignment) bool { return !a.Restricted && a.Trust != ci.TrustUntrusted }

// networkFor returns the part of the host's network that an attempt gets. Containers reach the host at hostAddress.
func networkFor(n hostnet.Network, a *wire.Assignment, hostAddress string) hostnet.Network {
	hasEgressRules := a.Step.Attachment != nil && a.Step.Attachment.NeedsEgress
	if a.Step.Network == ci.NetworkNone || hasEgressRules {
		n.Proxy = ""
	}
	if !GetsProxyLogin(a) {
		n = n.WithoutLogin()
	}
	if executorOf(&a.Step) == ci.ExecutorDocker {
		n = n.FromContainer(hostAddress)
	}
	return n
}

func (w *worker) network(a *wire.Assignment) hostnet.Network {
	return networkFor(hostnet.Current(), a, w.sup.deps.HostAddress)
}

// useProxy gives the step the host's proxy. A runtime stores spec.Env, so the password goes with the secret variables.
func (w *worker) useProxy(a *wire.Assignment, spec *runtime.Spec) error {
	n := w.network(a)
	if n.Proxy == "" {
		return nil
	}
	environ, err := stepinit.AddEnv(spec.Env, spec.EnvFile)
	if err != nil {
		return err
	}
	own := hostnet.ParseEnviron(environ)
	// A secret's value must not be copied into spec.Env.
	public := hostnet.ParseEnviron(spec.Env)
	own["NO_PROXY"] = public["NO_PROXY"]
	own["no_proxy"] = public["no_proxy"]
	direct := append(peerNames(&a.Step), w.sup.deps.HostAddress)
	spec.Env = hostnet.Overlay(spec.Env, n.WithoutLogin().ProxyVariables(own, direct...))
	variables := n.ProxyVariables(own, direct...)
	usesProxy := variables["HTTPS_PROXY"] != ""
	if usesProxy && startsLoggedIn(&a.Step) {
		err = w.secretsDir().addDockerProxy(n.Proxy, variables["NO_PROXY"])
	}
	if usesProxy && !n.HasLogin() && hostnet.Current().HasLogin() {
		w.log.Say("env: a run without host access does not get the proxy's password, so the proxy may answer 407; see %s", hostnet.Manual)
	}
	if err != nil || !n.HasLogin() {
		return err
	}
	maps.DeleteFunc(variables, func(_, value string) bool { return value != n.Proxy })
	return w.secretsDir().addVariables(spec, variables)
}

// addVariables adds to the step's secret variables.
func (d secretsDir) addVariables(spec *runtime.Spec, variables map[string]string) error {
	secrets, err := stepinit.AddEnv(nil, spec.EnvFile)
	if err != nil || len(variables) == 0 {
		return err
	}
	spec.EnvFile = filepath.Join(string(d), "env")
	return errors.Join(writePrivate(string(d), nil), stepinit.WriteEnv(spec.EnvFile, hostnet.Overlay(secrets, variables)))
}

// addDockerProxy has the step's Docker client pass the proxy on to its containers and builds. It leaves out plain HTTP,
// which containers use among themselves under names that are not known here.
func (d secretsDir) addDockerProxy(proxy, noProxy string) error {
	dir := filepath.Join(string(d), "docker")
	data, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err != nil {
		return err
	}
	var config map[string]any
	err = json.Unmarshal(data, &config)
	if err != nil {
		return err
	}
	config["proxies"] = map[string]any{"default": map[string]string{"httpsProxy": proxy, "noProxy": noProxy}}
	data, _ = json.Marshal(config) // it came from JSON
	return writePrivate(dir, map[string][]byte{"config.json": data})
}
