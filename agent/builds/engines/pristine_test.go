package engines

import (
	"os"
	"os/exec"
	"testing"
)

func TestRootListing(t *testing.T) {
	t.Parallel()
	for script, changed := range map[string]bool{
		"touch tmp/f; rm tmp/f":          false,
		"mkdir -p tmp/agent/work/a":      false, // above a mount point
		"mkdir tmp/agent; >tmp/agent/f":  true,
		"mkdir tmp/out":                  true,
		"ln -s / tmp/link":               true,
		"echo 192.0.2.1 name >>etc/host": true,
		"rm etc/host":                    true,
		"chmod 701 tmp":                  true,
	} {
		dir := t.TempDir()
		sh := func(script string) {
			cmd := exec.Command("sh", "-ec", script)
			if cmd.Dir = dir; cmd.Run() != nil {
				t.Fatalf("cannot run %s", script)
			}
		}
		sh("mkdir etc tmp; >etc/host")
		l, err := listRoot(dir)
		if err != nil {
			t.Fatal(err)
		}
		sh(script)
		if err := l.verify(dir, []string{"/tmp/agent/work/a/step"}); (err != nil) != changed {
			t.Errorf("%s: got %v", script, err)
		}
		if _, err := os.Stat(dir + "/tmp"); err != nil {
			t.Errorf("%s: %v", script, err)
		}
	}
}
