package doctorcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/dirlock"
)

func TestCoordinatorVariablesReplaceTheShells(t *testing.T) {
	t.Setenv("HTTP_PROXY", "shell")
	t.Setenv("HTTPS_PROXY", "shell")
	dir := t.TempDir()
	config := filepath.Join(dir, "coordinator.yaml")
	err := errors.Join(
		os.WriteFile(config, []byte("store: { bucket: b }"), 0o600),
		os.WriteFile(filepath.Join(dir, "coordinator.env"), []byte("HTTPS_PROXY='service'\n"), 0o600),
	)
	if err == nil {
		_, err = useCoordinatorVariables(config)
	}
	if err != nil || os.Getenv("HTTP_PROXY") != "" || os.Getenv("HTTPS_PROXY") != "service" {
		t.Errorf("HTTP_PROXY=%s HTTPS_PROXY=%s: %v", os.Getenv("HTTP_PROXY"), os.Getenv("HTTPS_PROXY"), err)
	}
}

func TestLockHolder(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lock")
	lock, err := dirlock.Take(path)
	if err != nil {
		t.Fatal(err)
	}
	held := lockHolder(path)
	err = lock.Release()
	if err != nil || held != fmt.Sprint("/proc/", os.Getpid()) || lockHolder(path) != "" {
		t.Errorf("held by %q, then by %q: %v", held, lockHolder(path), err)
	}
}
