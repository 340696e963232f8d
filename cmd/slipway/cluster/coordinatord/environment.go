package coordinatord

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// EnvironmentFile returns the path of the unit's optional EnvironmentFile, which is beside the configuration.
func EnvironmentFile(config string) string {
	return filepath.Join(filepath.Dir(config), "coordinator.env")
}

// Environment returns the NAME=VALUE pairs of that file.
func Environment(config string) (variables []string, err error) {
	text, err := os.ReadFile(EnvironmentFile(config))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	for line := range strings.Lines(string(text)) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), "=")
		if ok && !strings.HasPrefix(name, "#") {
			variables = append(variables, name+"="+strings.Trim(value, `"'`))
		}
	}
	return variables, err
}

// applyNetwork makes the network setting that of this process.
func (f *Settings) applyNetwork() error {
	if f.Network.CAFile != "" {
		err := os.MkdirAll(f.DataDir, 0o700) // Apply would create it with a wider mode
		if err != nil {
			return err
		}
	}
	return hostnet.Apply(hostnet.Settings(f.Network), filepath.Join(f.DataDir, "network"))
}
