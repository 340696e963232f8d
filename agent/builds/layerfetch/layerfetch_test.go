package layerfetch

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/agent/builds/engineapi"
	"github.com/slipway-ci/slipway/shared/ci"
)

func TestFetch(t *testing.T) {
	member := []string{"cache-member", "cache-member-build", "cache-member.arm64", "cache-member.arm64-build"}
	protected := []string{"cache-protected", "cache-protected-deps"}
	both := slices.Concat(member, protected)
	for _, tt := range []struct {
		name       string
		trust      ci.Trust
		arch       string
		stored     []string
		onEngine   string
		checkedOut string // the pull during which the checkout ends
		want       []string
	}{
		{name: "stages come first", trust: ci.TrustMember, arch: "amd64", stored: both, want: []string{"cache-member-build", "cache-member"}},
		{name: "another architecture", trust: ci.TrustMember, arch: "arm64", stored: both, want: []string{"cache-member.arm64-build", "cache-member.arm64"}},
		{name: "a member's first build", trust: ci.TrustMember, arch: "amd64", stored: protected, want: []string{"cache-protected-deps", "cache-protected"}},
		{name: "a protected run reads no member's cache", trust: ci.TrustProtected, arch: "amd64", stored: member},
		{name: "a fork reads no cache", trust: ci.TrustUntrusted, arch: "amd64", stored: both},
		{name: "a warm engine", trust: ci.TrustMember, arch: "amd64", stored: both, onEngine: "last-member"},
		{name: "the checkout ends", trust: ci.TrustMember, arch: "amd64", stored: both, checkedOut: "cache-member-build", want: []string{"cache-member-build"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			checkout, endCheckout := context.WithCancel(t.Context())
			defer endCheckout()
			var pulled []string
			engine := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				switch r.URL.Path {
				case "/images/create":
					tag := strings.TrimPrefix(r.FormValue("fromImage"), "app:")
					pulled = append(pulled, tag)
					if tag == tt.checkedOut {
						endCheckout()
					}
				case "/images/app:" + tt.onEngine + "/json":
					_, _ = w.Write([]byte(`{"Id": "sha256:1"}`))
				default:
					http.NotFound(w, r)
				}
			}))
			dial := func(ctx context.Context) (net.Conn, error) {
				return new(net.Dialer).DialContext(ctx, "tcp", strings.TrimPrefix(engine.URL, "http://"))
			}
			err := Fetch(t.Context(), Request{
				Engine: engineapi.New(dial), Repository: "app", Trust: tt.trust, Arch: tt.arch, Checkout: checkout, Say: func(string) {},
				Tags: func(_ context.Context, after string) ([]string, error) {
					return slices.DeleteFunc(slices.Clone(tt.stored), func(tag string) bool { return tag <= after }), nil
				},
			})
			engine.Close()
			if err != nil || !slices.Equal(pulled, tt.want) {
				t.Errorf("pulled %v, want %v; error: %v", pulled, tt.want, err)
			}
		})
	}
}
