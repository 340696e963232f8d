package stepinit

import (
	"os"
	"strconv"
	"strings"
)

// OOMScore is the oom_score_adj of steps. It makes a host without memory kill them before the
// agent and its gateway. Browsers give their own processes 200 or more, and cannot lower it.
const OOMScore = 200

const oomScoreFile = "/proc/self/oom_score_adj"

// RaiseOOMScore gives this process and its future children at least that oom_score_adj. Raising
// it needs no privilege. On a kernel that refuses it, nothing changes.
func RaiseOOMScore(least int) {
	text, _ := os.ReadFile(oomScoreFile)
	current, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err == nil && current < least {
		_ = os.WriteFile(oomScoreFile, []byte(strconv.Itoa(least)), 0)
	}
}
