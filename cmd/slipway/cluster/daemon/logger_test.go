package daemon

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestLogger(t *testing.T) {
	t.Parallel()
	synctest.Test(t, testLogger) // a slow machine must not make a write look blocked
}

func testLogger(t *testing.T) {
	var out bytes.Buffer
	env := cli.New(strings.NewReader(""), &out, &out)
	log, err := Logger(env, "warn", "json", false)
	if err != nil {
		t.Fatal(err)
	}
	log.Info("quiet")
	log.Warn("loud", "node", "n1")
	var line struct{ Level, Msg, Node string }
	if err := json.Unmarshal(out.Bytes(), &line); err != nil || line.Level != "WARN" || line.Msg != "loud" || line.Node != "n1" {
		t.Errorf("logged %s (%v)", out.String(), err)
	}
	out.Reset()
	if log, err = Logger(env, "error", "text", true); err != nil {
		t.Fatal(err)
	}
	log.Debug("all")
	if !strings.Contains(out.String(), "level=DEBUG msg=all") {
		t.Errorf("verbose: %q", out.String())
	}
	for _, bad := range [][2]string{{"loud", "text"}, {"info", "xml"}} {
		if _, err := Logger(env, bad[0], bad[1], false); ci.KindOf(err) != ci.Invalid {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
