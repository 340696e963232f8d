package coordinatord

import (
	"fmt"
	"strings"
	"testing"
)

func TestNotifyAllowNetworks(t *testing.T) {
	t.Parallel()
	f, err := Load("", []string{"store.bucket=b", "notify.allow_networks=10.20.0.0/16, 192.168.1.5"})
	if err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(f.Config().NotifyAllowNetworks); got != "[10.20.0.0/16 192.168.1.5/32]" {
		t.Error(got)
	}
	if _, err := Load("", []string{"store.bucket=b", "notify.allow_networks=hooks.internal"}); err == nil || !strings.Contains(err.Error(), "10.1.0.0/16") {
		t.Errorf("a host name: %v", err)
	}
}
