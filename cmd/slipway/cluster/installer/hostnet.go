package installer

import (
	"bytes"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// savedCA is the copy of the private CA. The service cannot read home directories or /tmp.
func (h *host) savedCA() string { return filepath.Join(filepath.Dir(h.configFile), "network-ca.pem") }

// useNetwork completes a new installation's network from the caller's variables, and makes the checks use it.
func (in *installation) useNetwork() (err error) {
	network := &in.settings.Network
	if in.installed == nil {
		found, err := hostnet.Detect(hostnet.Settings(*network), in.settings.Store.Endpoint)
		if err != nil {
			return err
		}
		network.Proxy = found.Proxy
		network.NoProxy = found.NoProxy
		in.ca = found.CA
		in.warnings = append(in.warnings, found.Warnings...)
	}
	in.scratch, err = os.MkdirTemp("", "slipway-install-")
	if err != nil {
		return err
	}
	if in.ca != nil {
		network.CAFile = filepath.Join(in.scratch, "ca.pem")
		err = os.WriteFile(network.CAFile, in.ca, 0o600)
		if err != nil {
			return err
		}
	}
	return hostnet.Apply(hostnet.Settings(*network), in.scratch)
}

// writeSettings writes the private CA, and then the configuration.
func (in *installation) writeSettings() error {
	if in.ca != nil {
		in.settings.Network.CAFile = in.host.savedCA()
		err := localfile.Write(in.host.savedCA(), in.ca, 0o644)
		if err != nil {
			return err
		}
	}
	return in.host.writeSettings(in.settings)
}

// compareNetwork accepts the original of the saved CA in a repeated command, and warns of variables that have no effect.
func (in *installation) compareNetwork() {
	saved := hostnet.Settings(in.installed.Network)
	installed, _ := hostnet.ReadCertificates(saved.CAFile) // an unreadable file differs
	requested, err := hostnet.ReadCertificates(in.settings.Network.CAFile)
	if err == nil && bytes.Equal(installed, requested) {
		in.settings.Network.CAFile = saved.CAFile
	}
	found, err := hostnet.Detect(hostnet.Settings{}, "")
	if err == nil && found.Differs(saved) {
		in.warnings = append(in.warnings,
			"this shell's proxy or CA differs from `network` in "+in.host.configFile+"; to change that, edit it and restart the coordinator")
	}
}
