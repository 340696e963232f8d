package consensus

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// Raft's lazily formatted values are expanded in the log.
func TestRaftLogFormats(t *testing.T) {
	t.Parallel()
	var out bytes.Buffer
	newRaftLog(slog.New(slog.NewTextHandler(&out, nil)), "raft").Warn("restored", "done", hclog.Fmt("%0.1f of %d", 1.5, 2))
	if !strings.Contains(out.String(), `done="1.5 of 2"`) {
		t.Error(out.String())
	}
}
