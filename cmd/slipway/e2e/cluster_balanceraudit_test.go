//go:build e2e

package e2e

import (
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/client"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// balancerSource is the address from which nginx connects, and the only one in trusted_proxies.
const balancerSource = "127.0.0.2"

// refusedFrom makes a call with an unknown token and a false X-Forwarded-For, from a loopback address.
func (b *balancer) refusedFrom(source, url, method string) {
	b.t.Helper()
	plain := b.plainClient("")
	dialer := &net.Dialer{LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	plain.http.Transport.(*http.Transport).DialContext = dialer.DialContext
	req, err := http.NewRequestWithContext(b.t.Context(), http.MethodPost, url+"/slipway.v1."+method, strings.NewReader("{}"))
	if err != nil {
		b.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer unknown")
	req.Header.Set("X-Forwarded-For", "192.0.2.66, "+balancerSource)
	req.Header.Set("Slipway-From", "192.0.2.67:1")
	res, err := plain.http.Do(req)
	if err != nil {
		b.t.Fatal(err)
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusUnauthorized {
		b.t.Fatalf("%s from %s: %s", method, source, res.Status)
	}
}

// checkAuditedAddresses sends refused reads, which each member answers, and refused writes, which followers forward.
// Both go through the balancer, which takes the members in turn, and directly to each member.
func (c *council) checkAuditedAddresses(b *balancer, admin *client.Client) {
	c.t.Helper()
	direct := &balancer{t: c.t, caFile: c.caFile}
	var want []string
	next := func() string {
		source := net.IPv4(127, 0, 1, byte(1+len(want))).String()
		want = append(want, "address "+source)
		return source
	}
	for _, method := range []string{"RunService/ListRuns", "RunService/SubmitRun"} {
		for _, s := range c.seats {
			b.refusedFrom(next(), b.url, method)
			direct.refusedFrom(next(), s.URL, method)
		}
	}
	res, err := admin.Admin().ListAudit(c.t.Context(), &pb.ListAuditRequest{Action: "token.use"})
	var got []string
	for _, entry := range slices.Backward(res.GetEntries()) {
		got = append(got, entry.GetBefore())
	}
	if err != nil || !slices.Equal(got, want) {
		c.t.Errorf("the audit log has %q (%v), want %q", got, err, want)
	}
}
