package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/slipway-ci/slipway/cmd/slipway/base/localfile"
)

// SaveContexts replaces the config file.
func SaveContexts(file ContextFile) error {
	var out bytes.Buffer
	enc := yaml.NewEncoder(&out)
	if err := enc.Encode(file); err != nil {
		return fmt.Errorf("cannot write the contexts: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(ContextPath()), 0o700); err != nil {
		return fmt.Errorf("cannot write the contexts: %w", err)
	}
	return localfile.Write(ContextPath(), out.Bytes(), 0o600)
}

// ContextFile is ~/.config/slipway/config.yaml.
type ContextFile struct {
	Current  string         `yaml:"current,omitempty"`
	Contexts []NamedContext `yaml:"contexts,omitempty"`
}

// NamedContext is one server of the config file.
type NamedContext struct {
	Name      string   `yaml:"name"`
	URL       string   `yaml:"url"` // or several, with commas between
	Token     string   `yaml:"token,omitempty"`
	TokenFile string   `yaml:"token_file,omitempty"`
	Tenant    string   `yaml:"tenant,omitempty"`
	CAFile    string   `yaml:"ca_file,omitempty"`
	Members   []string `yaml:"members,omitempty"` // learned from the cluster
}

// Find returns the named context, or nil.
func (c *ContextFile) Find(name string) *NamedContext {
	for i := range c.Contexts {
		if c.Contexts[i].Name == name {
			return &c.Contexts[i]
		}
	}
	return nil
}

// ContextPath returns the path of the config file.
func ContextPath() string {
	return filepath.Join(localfile.XDG("XDG_CONFIG_HOME", ".config"), "slipway", "config.yaml")
}

// LoadContexts reads the config file; a missing or empty file has no contexts.
func LoadContexts() (ContextFile, error) {
	var file ContextFile
	raw, err := os.ReadFile(ContextPath())
	if errors.Is(err, fs.ErrNotExist) {
		return file, nil
	}
	if err != nil {
		return file, fmt.Errorf("cannot read the contexts: %w", err)
	}
	dec := yaml.NewDecoder(strings.NewReader(string(raw)))
	dec.KnownFields(true)
	if err := dec.Decode(&file); err != nil && !errors.Is(err, io.EOF) { // it may be empty
		return file, fmt.Errorf("cannot read %s: %w", ContextPath(), err)
	}
	return file, nil
}
