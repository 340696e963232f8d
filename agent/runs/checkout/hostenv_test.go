package checkout

import (
	"slices"
	"testing"
)

func TestOperatorsGitVariables(t *testing.T) {
	for name, want := range map[string]struct{ host, restricted bool }{
		"GIT_SSH_COMMAND": {true, false},
		"GIT_SSL_CAINFO":  {true, true},
		"GIT_SSL_KEY":     {true, false},
		"GIT_DIR":         {false, false},
		"GIT_INDEX_FILE":  {false, false},
	} {
		t.Setenv(name, "value")
		env := new(Manager).hostEnv()
		host := slices.Contains(env, name+"=value")
		if restricted := slices.Contains(isolatedEnv(env), name+"=value"); host != want.host || restricted != want.restricted {
			t.Errorf("%s: with host access %t, without %t, want %+v", name, host, restricted, want)
		}
	}
}
