package main

import (
	"bytes"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
)

// A commented setting, or a line of one: "# key: value", "#   key: value".
var commentedSetting = regexp.MustCompile(`(?m)^# ((?:  )*[a-z0-9_]+:(?: .*)?)$`)

// The example files show every key, and what they show is good once it is
// uncommented.
func TestExampleSettings(t *testing.T) {
	t.Parallel()
	for name, load := range map[string]func(file string) (any, error){
		"coordinator.yaml": func(file string) (any, error) { return coordinatord.Load(file, nil) },
		"agent.yaml": func(file string) (any, error) {
			s, err := agentd.Load(file, "", nil)
			if err != nil {
				return s, err
			}
			_, err = s.Config()
			return s, err
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(filepath.Join("../../deploy", name))
			if err != nil {
				t.Fatal(err)
			}
			text = bytes.ReplaceAll(text, []byte("/etc/slipway/network-ca.pem"), []byte(certificateFile(t)))
			var lines []string
			for _, m := range commentedSetting.FindAllSubmatch(text, -1) {
				lines = append(lines, string(m[1]))
			}
			file := filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(file, []byte(strings.Join(lines, "\n")), 0o600); err != nil {
				t.Fatal(err)
			}
			s, err := load(file)
			if err != nil {
				t.Fatalf("%s, uncommented: %v", name, err)
			}
			shown := shownKeys(lines)
			for _, key := range settings.Keys(s) {
				if !slices.Contains(shown, key) {
					t.Errorf("%s does not show %s", name, key)
				}
			}
		})
	}
}

// shownKeys names the keys of lines with at most one level below the first.
func shownKeys(lines []string) (keys []string) {
	above := ""
	for _, line := range lines {
		key, _, _ := strings.Cut(strings.TrimSpace(line), ":")
		if strings.HasPrefix(line, " ") {
			key = above + "." + key
		} else {
			above = key
		}
		keys = append(keys, key)
	}
	return keys
}

func certificateFile(t *testing.T) string {
	server := httptest.NewTLSServer(nil)
	defer server.Close()
	file := filepath.Join(t.TempDir(), "ca.pem")
	err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	return file
}
