package engines

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/builds/mirrorref"
	"github.com/slipway-ci/slipway/shared/ci"
)

// settings is what a private engine inherits from the host's engine.
type settings struct {
	Mirrors  []string
	Insecure []string
	Bridge   string // the default bridge's address
	Pools    []addressPool
	CABundle string // a file of the host that replaces its roots, or empty
	// ContainerdStore selects the containerd image store instead of the classic one.
	ContainerdStore bool

	HTTPProxy, HTTPSProxy, NoProxy string
}

type addressPool struct {
	Base string `json:"base"`
	Size int    `json:"size"`
}

// hostInfo is the part of the host engine's answer to GET /info that matters here.
type hostInfo struct {
	storageInfo

	HTTPProxy, HTTPSProxy, NoProxy string

	DefaultAddressPools []addressPool
	RegistryConfig      struct {
		Mirrors               []string
		InsecureRegistryCIDRs []string
		IndexConfigs          map[string]struct{ Secure bool }
	}
}

func readSettings(ctx context.Context, hostSocket string, stepEnv map[string]string) (settings, error) {
	var info hostInfo
	if err := call(ctx, hostSocket, http.MethodGet, "/info", nil, &info); err != nil {
		return settings{}, fmt.Errorf("cannot read the settings of the host's engine: %w", err)
	}
	s := inherit(info, stepEnv)
	var file daemonFile
	text, err := os.ReadFile("/etc/docker/daemon.json")
	if err == nil && json.Unmarshal(text, &file) == nil {
		s.complete(file)
	}
	return s, nil
}

// daemonFile is the part of the host's daemon.json that the API does not report in full.
type daemonFile struct {
	Bip      string
	Insecure []string `json:"insecure-registries"`
}

// complete adds the bridge's address, and the schemes of insecure registries.
func (s *settings) complete(file daemonFile) {
	s.Bridge = file.Bip
	for i, name := range s.Insecure {
		if slices.Contains(file.Insecure, "http://"+name) {
			s.Insecure[i] = "http://" + name
		}
	}
}

// inherit derives a private engine's settings. A tenant can read them, so the host's credentials
// are left out. Proxy variables that all steps get take precedence, and keep theirs.
func inherit(info hostInfo, stepEnv map[string]string) settings {
	variable := func(name string) string { return cmp.Or(stepEnv[name], stepEnv[strings.ToLower(name)]) }
	s := settings{
		Pools: info.DefaultAddressPools, Insecure: slices.Clone(info.RegistryConfig.InsecureRegistryCIDRs),
		HTTPProxy:  cmp.Or(variable("HTTP_PROXY"), withoutLogin(info.HTTPProxy)),
		HTTPSProxy: cmp.Or(variable("HTTPS_PROXY"), withoutLogin(info.HTTPSProxy)),
		NoProxy:    cmp.Or(variable("NO_PROXY"), info.NoProxy),

		ContainerdStore: info.isContainerd(),
	}
	for _, mirror := range info.RegistryConfig.Mirrors {
		s.Mirrors = append(s.Mirrors, withoutLogin(mirror))
	}
	for name, index := range info.RegistryConfig.IndexConfigs {
		if !index.Secure {
			s.Insecure = append(s.Insecure, name)
		}
	}
	slices.Sort(s.Insecure)
	return s
}

// withoutLogin removes USER:PASSWORD@ from a URL, whose scheme may be missing.
func withoutLogin(address string) string {
	at := strings.LastIndex(address, "@")
	if at < 0 {
		return address
	}
	if scheme, _, ok := strings.Cut(address[:at], "://"); ok {
		return scheme + "://" + address[at+1:]
	}
	return address[at+1:]
}

// sharedMirrorTLSSince is the first Docker version that stops verifying Docker Hub's certificate if any mirror is an insecure
// registry. It is also the first whose BuildKit takes plain HTTP from a mirror's URL.
const sharedMirrorTLSSince = 28

// daemonConfig is the content of the engine's daemon.json, for a major version of dockerd.
func (s settings) daemonConfig(mtu, version int, storage string) map[string]any {
	// BuildKit uses plain HTTP only if the entry has the scheme. A step's Docker proxy uses the fallback as a registry.
	insecure := []string{"http://" + ci.RegistryHost, "http://" + mirrorref.HubFallbackAddress}
	mirrors := mirrorref.HubMirrors(net.JoinHostPort(uplinkAddr, mirrorref.HubFallbackPort))
	if version < sharedMirrorTLSSince {
		insecure = append(insecure, "http://"+mirrorref.HubAddress)
		mirrors = mirrorref.HubMirrors(mirrorref.HubFallbackAddress)
	}
	// Since Docker 29.10, any list replaces the default, which is the loopback networks.
	for _, loopback := range []string{"127.0.0.0/8", "::1/128"} {
		if !slices.Contains(s.Insecure, loopback) {
			insecure = append(insecure, loopback)
		}
	}
	config := map[string]any{
		"storage-driver": storage,
		"experimental":   storage == pluginDriver, // required for storage plugins
		// The default changed in Docker 29.
		"features":  map[string]bool{"containerd-snapshotter": storage == snapshotter},
		"exec-opts": []string{"native.cgroupdriver=cgroupfs"},
		"mtu":       mtu,
		"log-level": "warn",
		"log-opts":  map[string]string{"max-size": "10m", "max-file": "2"},
		"builder":   map[string]any{"gc": map[string]any{"enabled": true}},

		"insecure-registries": slices.Concat(insecure, s.Insecure),
		"registry-mirrors":    slices.Concat(s.Mirrors, mirrors),
	}
	if storage == snapshotter {
		config["containerd"] = guardedSocket
	}
	if len(s.Pools) > 0 {
		config["default-address-pools"] = s.Pools
	}
	if s.Bridge != "" {
		config["bip"] = s.Bridge
	}
	return config
}

// environment returns the proxy variables of dockerd.
func (s settings) environment() []string {
	if s.HTTPProxy == "" && s.HTTPSProxy == "" {
		return nil
	}
	direct := strings.TrimPrefix(s.NoProxy+","+ci.RegistryHost+","+uplinkAddr, ",")
	return []string{"HTTP_PROXY=" + s.HTTPProxy, "HTTPS_PROXY=" + s.HTTPSProxy, "NO_PROXY=" + direct}
}

// loopback returns the addresses of the mirrors and proxies that listen on the host's loopback.
func (s settings) loopback() (addrs []string) {
	for _, address := range append([]string{s.HTTPProxy, s.HTTPSProxy}, s.Mirrors...) {
		if !strings.Contains(address, "://") {
			address = "http://" + address
		}
		u, err := url.Parse(address)
		if err != nil {
			continue
		}
		ip, _ := netip.ParseAddr(u.Hostname())
		if u.Hostname() == "localhost" {
			ip = localhost
		}
		if port := cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]); ip.IsLoopback() && port != "" {
			addrs = append(addrs, net.JoinHostPort(ip.String(), port))
		}
	}
	slices.Sort(addrs)
	return slices.Compact(addrs)
}
