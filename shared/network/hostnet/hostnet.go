// Package hostnet implements the `network` setting of agents and coordinators: a proxy, its exceptions and a private CA.
//
// The setting belongs to the process. Apply puts it into the environment before the first connection, where Go's HTTP and
// TLS clients, git and the daemon's helper processes find it. Code that starts a container reads it with Current.
package hostnet

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Manual is the command that prints the page that messages refer to.
const Manual = "`slipway docs operate/network`"

// currentVariable holds the process's Network in JSON.
const currentVariable = "SLIPWAY_HOST_NETWORK"

// Hosts are the entries of a NO_PROXY list.
type Hosts []string

// Settings are the keys under `network` in a configuration file.
type Settings struct {
	Proxy   string
	NoProxy Hosts
	CAFile  string
}

// Network is a validated setting. The zero value has no proxy and no CA.
type Network struct {
	// Proxy is a URL with a port, and possibly with a password.
	Proxy   string
	NoProxy Hosts
	// CAFile has the private CA, and BundleFile has the host's roots too. Their content never changes.
	CAFile     string
	BundleFile string
}

// Check returns an error for a setting that Apply would refuse.
func (s Settings) Check() error {
	_, _, err := s.parse()
	return err
}

func (s Settings) parse() (n Network, ca []byte, err error) {
	if s.Proxy != "" {
		n.Proxy, err = normalizeProxy(s.Proxy)
		if err != nil {
			return n, nil, ci.FieldErrorf(ci.Invalid, "network.proxy", "cannot use network.proxy: %w", err)
		}
		n.NoProxy = s.NoProxy.With(alwaysDirect...)
	}
	if s.CAFile != "" {
		ca, err = ReadCertificates(s.CAFile)
		if err != nil {
			return n, nil, ci.FieldErrorf(ci.Invalid, "network.ca_file", "cannot use network.ca_file: %w", err)
		}
	}
	return n, ca, nil
}

// Apply makes s the network of this process and its children, and keeps its certificates in dir. Go reads the
// variables only once, so call it before any HTTP request. An empty key leaves its inherited variables in effect.
func Apply(s Settings, dir string) error {
	n, ca, err := s.parse()
	if err != nil {
		return err
	}
	if n.Proxy == "" && ca == nil {
		return os.Unsetenv(currentVariable)
	}
	if ca != nil {
		n.CAFile, err = save(dir, ca)
		if err != nil {
			return err
		}
		n.BundleFile, err = save(dir, Merge(SystemRoots(), ca, EnvironmentRoots()))
		if err != nil {
			return err
		}
	}
	variables := n.HostVariables()
	encoded, _ := json.Marshal(n) // strings always encode
	variables[currentVariable] = string(encoded)
	for name, value := range variables {
		err = os.Setenv(name, value)
		if err != nil {
			return ci.Errorf(ci.Invalid, "cannot set %s from the network setting: %w", name, err)
		}
	}
	return nil
}

// save names a file after its content, because steps and helpers that outlive the daemon still read the old one.
func save(dir string, certificates []byte) (string, error) {
	path, err := filepath.Abs(filepath.Join(dir, fmt.Sprintf("%.8x.pem", sha256.Sum256(certificates))))
	if err != nil {
		return "", err
	}
	_, err = os.Stat(path)
	if err == nil {
		return path, nil // a daemon must also start on a full disk
	}
	err = os.MkdirAll(dir, 0o755)
	if err == nil {
		err = atomicfile.Write(path, certificates, 0o644)
	}
	if err != nil {
		return "", fmt.Errorf("cannot save the certificates of network.ca_file: %w", err)
	}
	return path, nil
}

// Current returns what Apply has set in this process or its parent.
func Current() (n Network) {
	_ = json.Unmarshal([]byte(os.Getenv(currentVariable)), &n) // without the variable, there is no setting
	return n
}

// Revision differs between settings, and is empty for none. A long-lived helper with another revision must be replaced.
func (n Network) Revision() string {
	if n.Proxy == "" && n.CAFile == "" {
		return ""
	}
	return fmt.Sprintf("+network.%.4x", sha256.Sum256(fmt.Appendf(nil, "%q", n)))
}

// HostVariables returns the environment of a process that sees the host's files.
func (n Network) HostVariables() map[string]string {
	variables := n.ProxyVariables(nil)
	if n.CAFile != "" {
		maps.Copy(variables, CAVariables(n.BundleFile, n.BundleFile))
	}
	return variables
}
