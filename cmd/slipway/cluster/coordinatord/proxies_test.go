package coordinatord

import (
	"fmt"
	"strings"
	"testing"
)

func TestTrustedProxies(t *testing.T) {
	t.Parallel()
	f, err := Load("", []string{"store.bucket=b", "trusted_proxies=10.0.8.0/28, 10.0.0.5"})
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(f.Config().TrustedProxies)
	if got != "[10.0.8.0/28 10.0.0.5/32]" {
		t.Error(got)
	}
	for value, want := range map[string]string{"lb.internal": "use an IP address", "0.0.0.0/0": "every client", "::/0": "every client"} {
		_, err := Load("", []string{"store.bucket=b", "trusted_proxies=" + value})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v", value, err)
		}
	}
}
