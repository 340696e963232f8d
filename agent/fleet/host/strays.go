package host

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
)

// Mark goes into the environment of programs that an agent has do its own work, such as git,
// and of nothing that is to outlive it: EndStrays finds them by it, with all that they have
// started.
func Mark(agent ci.AgentID) string { return "SLIPWAY_HELPS=" + string(agent) }

// EndStrays ends what helped the agent before it was killed: it still writes where the next
// one is about to, or waits for ever for a server that is silent. It is given 10 s.
func EndStrays(ctx context.Context, agent ci.AgentID) error {
	const pace = 10 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	for end := time.Now().Add(2 * time.Second); ; {
		left, err := strays(agent)
		if err != nil || len(left) == 0 {
			return err
		}
		signal := syscall.SIGTERM // git takes its locks away
		if time.Now().After(end) {
			signal = syscall.SIGKILL
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, signal) // it may have ended meanwhile
		}
		if !retry.Pause(ctx, pace) {
			return fmt.Errorf("processes %v did not exit: %w", left, context.Cause(ctx))
		}
	}
}

func strays(agent ci.AgentID) (pids []int, err error) {
	files, err := filepath.Glob("/proc/[0-9]*/environ")
	if err != nil {
		return nil, err
	}
	mark := []byte(Mark(agent))
	for _, file := range files {
		env, err := os.ReadFile(file)
		if err != nil {
			continue // it has ended, or is another user's
		}
		for kv := range bytes.SplitSeq(env, []byte{0}) {
			if !bytes.Equal(kv, mark) {
				continue
			}
			if pid, err := strconv.Atoi(filepath.Base(filepath.Dir(file))); err == nil {
				pids = append(pids, pid)
			}
		}
	}
	return pids, nil
}
