package links

import (
	"net/netip"
	"net/url"
	"slices"
	"strings"
)

// privateSuffixes end the host names that public DNS does not resolve.
var privateSuffixes = []string{".localhost", ".local", ".internal", ".home.arpa"}

// sharedAddresses is the range of carrier-grade NAT, which overlay networks use too.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// hostedByGitHub reports whether a forge's URL is on GitHub's own servers, which can call only public addresses.
func hostedByGitHub(forgeURL string) bool {
	host := strings.ToLower(hostName(forgeURL))
	return host == "github.com" || strings.HasSuffix(host, ".ghe.com")
}

// unreachable reports whether a forge certainly cannot deliver a webhook to the cluster's address.
// It does not resolve names, because the forge may get another answer.
func unreachable(public, forgeURL string) bool {
	if !hostedByGitHub(forgeURL) {
		return false
	}
	host := strings.ToLower(hostName(public))
	ip, err := netip.ParseAddr(host)
	if err == nil {
		return !ip.IsGlobalUnicast() || ip.IsPrivate() || sharedAddresses.Contains(ip)
	}
	private := slices.ContainsFunc(privateSuffixes, func(suffix string) bool { return strings.HasSuffix(host, suffix) })
	return private || !strings.Contains(host, ".")
}

func hostName(address string) string {
	u, err := url.Parse(address)
	if err != nil {
		return ""
	}
	return u.Hostname()
}
