package docker_test

import (
	"errors"
	"os"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// Delete removes a directory that only root can delete, and leaves its siblings.
func TestDelete(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	r := open(t, newConfig())
	dir := t.TempDir()
	if err := errors.Join(os.MkdirAll(dir+"/left/node_modules/a", 0o755), os.WriteFile(dir+"/left/node_modules/a/b", nil, 0o600), os.Mkdir(dir+"/beside", 0o755)); err != nil {
		t.Fatal(err)
	}
	if err := r.Delete(t.Context(), dir+"/left"); err != nil {
		t.Fatal(err)
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) != 1 || left[0].Name() != "beside" {
		t.Errorf("left are %v, %v", left, err)
	}
}
