package hostprobe

import (
	"log/slog"
	"strings"
	"testing"
	"time"
)

func TestHealthCommandHidesTheProxyPassword(t *testing.T) {
	const proxy = "http://ci:hidden%40word@proxy.example:3128"
	t.Setenv("SLIPWAY_HOST_NETWORK", `{"Proxy": "`+proxy+`"}`)
	command := CommandConfig{Script: "echo " + proxy + "; exit 1", Timeout: time.Minute, Changed: func() {}, Log: slog.New(slog.DiscardHandler)}
	err := NewCommand(command).Probe(t.Context())
	if err == nil || strings.Contains(err.Error(), "hidden") || !strings.Contains(err.Error(), "proxy.example") {
		t.Errorf("got %v", err)
	}
}
