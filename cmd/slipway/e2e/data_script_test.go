//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"github.com/slipway-ci/slipway/shared/base/testkit/script"
)

// TestE2EScripts runs testdata/script on one fleet. Each script is the admin of its own tenant, $TENANT.
// $CLUSTER_TOKEN is the token of the cluster's administrator.
func TestE2EScripts(t *testing.T) {
	t.Parallel()
	f := startFleet(t)
	bin := t.TempDir()
	if err := os.Symlink(f.bin, filepath.Join(bin, "slipway")); err != nil {
		t.Fatal(err)
	}
	script.Run(t, func(env *testscript.Env) error {
		tenant := filepath.Base(env.WorkDir)
		output, err := f.command("tenant", "create", tenant, "--grant", "host_access").CombinedOutput()
		if err != nil {
			return fmt.Errorf("cannot create the tenant: %w: %s", err, output)
		}
		token, err := f.command("token", "create", "--user", tenant, "--role", "admin", "--tenant", tenant, "--quiet").Output()
		env.Setenv("PATH", bin+":"+env.Getenv("PATH"))
		env.Setenv("SLIPWAY_URL", f.URL)
		env.Setenv("SLIPWAY_TOKEN", strings.TrimSpace(string(token)))
		env.Setenv("CLUSTER_TOKEN", f.token)
		env.Setenv("TENANT", tenant)
		return err
	})
}
