package hostnet

import "strings"

// Hint returns a remedy to append to git's error text, if the host's network is the cause. Otherwise it returns "".
func Hint(text string) string {
	text = strings.ToLower(text)
	has := func(phrases ...string) bool {
		for _, phrase := range phrases {
			if strings.Contains(text, phrase) {
				return true
			}
		}
		return false
	}
	var remedy string
	switch {
	case has("certificate verification failed", "server verification failed", "ssl certificate problem", "unknown authority"):
		remedy = "this host does not trust the server's certificate; for a private CA, set network.ca_file"
	case has("connect tunnel failed", "from proxy after connect", "resolve proxy", "proxyconnect", "proxy connect", "error: 407"):
		remedy = "the proxy did not connect; check network.proxy and network.no_proxy"
	case has("could not resolve host:", "failed to connect to"):
		remedy = "this host cannot reach the server; behind a proxy, check network.proxy"
	default:
		return ""
	}
	return " (" + remedy + "; see " + Manual + ")"
}
