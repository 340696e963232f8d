package dockerproxy

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"testing"

	"github.com/slipway-ci/slipway/agent/runs/runtime/bridge"
)

func TestNetworksGetTheEnginesMTU(t *testing.T) {
	t.Parallel()
	const mtu = bridge.MTUOption
	for name, c := range map[string]struct {
		engine, body string
		want         map[string]string
	}{
		"plain":         {"1400", `{"Name":"n","ConfigFrom":null}`, map[string]string{mtu: "1400"}},
		"other options": {"1400", `{"Name":"n","Driver":"bridge","Options":{"a":"b"}}`, map[string]string{"a": "b", mtu: "1400"}},
		"its own MTU":   {"1400", `{"Name":"n","Options":{"` + mtu + `":"1200"}}`, map[string]string{mtu: "1200"}},
		"other driver":  {"1400", `{"Name":"n","Driver":"macvlan"}`, nil},
		"config-from":   {"1400", `{"Name":"n","ConfigFrom":{"Network":"c"}}`, nil},
		"default MTU":   {"1500", `{"Name":"n"}`, nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := &fake{t: t, handle: func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprintf(w, `{"Options":{%q:%q}}`, mtu, c.engine)
			}}
			b := open(t, Config{Host: serveFake(t, f)})
			b.send(http.MethodPost, "/v1.41/networks/create", c.body)
			sent, _ := f.last()
			var got struct{ Options map[string]string }
			err := json.Unmarshal([]byte(sent.body), &got)
			if err != nil || !maps.Equal(got.Options, c.want) {
				t.Errorf("the engine got %s (%v)", sent.body, err)
			}
		})
	}
}
