package doctorcmd

import (
	"testing"
	"testing/fstest"
)

func TestAppArmor(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		loaded, local string
		warnings      int
	}{
		"no such profile":    {"docker-default (enforce)", "", 0},
		"complain mode":      {"unix-chkpwd (complain)", "", 0},
		"enforced":           {"unix-chkpwd (enforce)", "", 1},
		"the fix":            {"unix-chkpwd (enforce)", "capability dac_override,", 0},
		"the fix, commented": {"unix-chkpwd (enforce)", "# capability dac_override,", 1},
	} {
		got := checkAppArmor(fstest.MapFS{
			"sys/kernel/security/apparmor/profiles": {Data: []byte(c.loaded)},
			"etc/apparmor.d/unix-chkpwd":            {Data: []byte("  capability audit_write,")},
			"etc/apparmor.d/local/unix-chkpwd":      {Data: []byte(c.local)},
		})
		if len(got) != c.warnings {
			t.Errorf("%s: %v", name, got)
		}
	}
}
