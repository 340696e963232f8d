package clientaddr

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHandler(t *testing.T) {
	t.Parallel()
	trusted, err := ParseNetworks("trusted_proxies", []string{"10.0.0.0/24", "::ffff:10.9.9.9", "fd00::1"})
	if err != nil {
		t.Fatal(err)
	}
	const proxy = "10.0.0.5:4000"
	for name, tc := range map[string]struct {
		peer  string
		lines []string
		want  string
	}{
		"client behind a proxy":           {proxy, []string{"192.0.2.7"}, "192.0.2.7:0"},
		"untrusted peer":                  {"192.0.2.7:99", []string{"198.51.100.1"}, "192.0.2.7:99"},
		"untrusted peer names a proxy":    {"192.0.2.7:99", []string{"198.51.100.1, 10.0.0.5"}, "192.0.2.7:99"},
		"client's own entries":            {proxy, []string{"198.51.100.1, 10.0.0.6, 192.0.2.7"}, "192.0.2.7:0"},
		"client's own header line":        {proxy, []string{"198.51.100.1", "192.0.2.7"}, "192.0.2.7:0"},
		"two proxies":                     {proxy, []string{"198.51.100.1, 192.0.2.7,10.9.9.9"}, "192.0.2.7:0"},
		"client in the proxies' network":  {proxy, []string{"10.0.0.6"}, "10.0.0.6:0"},
		"no header":                       {proxy, nil, proxy},
		"unreadable last entry":           {proxy, []string{"198.51.100.1, unknown"}, proxy},
		"empty last entry":                {proxy, []string{"198.51.100.1,"}, proxy},
		"unreadable entry before a proxy": {proxy, []string{"198.51.100.1, <b>, 10.0.0.6"}, "10.0.0.6:0"},
		"entry with a port":               {proxy, []string{"192.0.2.7:5000"}, "192.0.2.7:0"},
		"IPv6":                            {"[fd00::1]:4000", []string{"[2001:db8::7]:5000"}, "[2001:db8::7]:0"},
		"IPv6 zone":                       {proxy, []string{"fe80::7%any text"}, "[fe80::7]:0"},
		"IPv4 in IPv6":                    {"[::ffff:10.0.0.5]:4000", []string{"::ffff:192.0.2.7"}, "192.0.2.7:0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := httptest.NewRequest(http.MethodGet, "/", nil)
			r.RemoteAddr = tc.peer
			r.Header[header] = tc.lines
			var got string
			next := http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { got = r.RemoteAddr })
			Handler(trusted, next).ServeHTTP(httptest.NewRecorder(), r)
			if got != tc.want {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}

func TestParseNetworksNamesTheInvalidEntry(t *testing.T) {
	t.Parallel()
	for _, text := range []string{"lb.internal", "10.0.0.0/33", "10.0.0.1:80", ""} {
		_, err := ParseNetworks("trusted_proxies", []string{"10.0.0.1", text})
		if err == nil || !strings.Contains(err.Error(), `"`+text+`" in trusted_proxies`) {
			t.Errorf("%q: %v", text, err)
		}
	}
}
