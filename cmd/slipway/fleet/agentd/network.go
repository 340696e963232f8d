package agentd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/shared/fleet/join"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// These paths are in the data directory.
const (
	networkDir = "network"
	savedCA    = "network-ca.pem"
	// engineVariables is an EnvironmentFile for the host's Docker engine. deploy/install.sh refers to it.
	engineVariables = "docker.env"
)

// applyNetwork makes s the network of this process, and of the host's engine at its next start.
func applyNetwork(s hostnet.Settings, dir string) error {
	err := hostnet.Apply(s, filepath.Join(dir, networkDir))
	if err != nil {
		return err
	}
	var text strings.Builder
	for _, pair := range hostnet.Overlay(nil, hostnet.Current().HostVariables()) {
		name, value, _ := strings.Cut(pair, "=")
		fmt.Fprintf(&text, "%s='%s'\n", name, strings.ReplaceAll(value, "'", `'"'"'`))
	}
	path := filepath.Join(dir, engineVariables)
	old, _ := os.ReadFile(path) // most hosts have none
	if string(old) == text.String() {
		return nil
	}
	return localfile.Write(path, []byte(text.String()), 0o600)
}

// detectNetwork returns the network of the caller's shell. bucket is the store's endpoint, if it is known.
func detectNetwork(bucket string) (hostnet.Detected, error) {
	return hostnet.Detect(networkVariables(), bucket)
}

// networkVariables returns the setting in SLIPWAY_NETWORK_*.
func networkVariables() hostnet.Settings {
	var s Settings
	_ = settings.Load(settings.Source{Env: os.Environ()}, &s) // only other keys can be invalid
	return hostnet.Settings(s.Network)
}

// UseNetworkVariables applies that setting in a process that has a data directory and no configuration file.
func UseNetworkVariables(dir string) error { return applyNetwork(networkVariables(), dir) }

// finishJoin saves the caller's network for the service, and prints the result.
func finishJoin(env *cli.Env, dir string, kit, old *join.Kit) error {
	found, err := detectNetwork(kit.Store.Endpoint)
	if err != nil {
		return err
	}
	for _, warning := range found.Warnings {
		fmt.Fprintln(env.Err, "warning:", warning)
	}
	saved, err := saveNetwork(dir, found)
	if err != nil {
		return err
	}
	err = applyNetwork(saved, dir)
	if err != nil {
		return err
	}
	path := filepath.Join(dir, agentFile)
	if found.Differs(saved) {
		fmt.Fprintf(env.Err, "warning: this shell's proxy or CA differs from `network` in %s; to change that, edit it and restart the agent\n", path)
	} else if hostnet.Current().Revision() != "" && !env.Quiet {
		fmt.Fprintf(env.Err, "the agent takes its proxy and CA from `network` in %s; see %s\n", path, hostnet.Manual)
	}
	if hostnet.Current().OnLoopback() {
		fmt.Fprintln(env.Err, "warning: the proxy is on loopback; containers reach it only if it also listens on Docker's bridges")
	}
	return showJoined(env, dir, kit, old)
}

// saveNetwork fills the network keys that agent.yaml lacks, and returns the resulting setting.
func saveNetwork(dir string, found hostnet.Detected) (hostnet.Settings, error) {
	path := filepath.Join(dir, agentFile)
	var file Settings
	err := settings.Load(settings.Source{File: path, Optional: true}, &file)
	s := hostnet.Settings(file.Network)
	if err != nil {
		return s, err
	}
	changed := false
	if s.Proxy == "" && found.Proxy != "" {
		s.Proxy = found.Proxy
		s.NoProxy = s.NoProxy.With(found.NoProxy...)
		changed = true
	}
	if s.CAFile == "" && found.CA != nil {
		s.CAFile = filepath.Join(dir, savedCA)
		err = localfile.Write(s.CAFile, found.CA, 0o644)
		changed = true
	}
	if err != nil || !changed {
		return s, err
	}
	text, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return s, err
	}
	text, err = withNetwork(text, s)
	if err != nil {
		return s, fmt.Errorf("cannot add the network to %s: %w", path, err)
	}
	return s, localfile.Write(path, text, 0o600)
}

// withNetwork sets the key network in a configuration file, and keeps its other keys and comments.
func withNetwork(text []byte, s hostnet.Settings) ([]byte, error) {
	type keys struct {
		Proxy   string        `yaml:"proxy,omitempty"`
		NoProxy hostnet.Hosts `yaml:"no_proxy,omitempty,flow"`
		CAFile  string        `yaml:"ca_file,omitempty"`
	}
	var document, added yaml.Node
	err := errors.Join(yaml.Unmarshal(text, &document), added.Encode(map[string]keys{"network": keys(s)}))
	if err != nil {
		return nil, err
	}
	if len(document.Content) == 0 || document.Content[0].Kind != yaml.MappingNode { // it has only comments
		section, err := yaml.Marshal(&added)
		return fmt.Appendf(text, "\n%s", section), err
	}
	root := document.Content[0]
	for i := 0; i < len(root.Content); i += 2 {
		if root.Content[i].Value == "network" {
			root.Content[i+1] = added.Content[1]
			return yaml.Marshal(&document)
		}
	}
	root.Content = append(root.Content, added.Content...)
	return yaml.Marshal(&document)
}
