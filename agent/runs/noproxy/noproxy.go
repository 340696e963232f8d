// Package noproxy exempts hosts from the HTTP proxy of a step's environment.
package noproxy

import (
	"cmp"
	"slices"
	"strings"
)

// Exempt returns the variables to set, or nil if the environment has no proxy. It returns both NO_PROXY and
// no_proxy, because tools differ in which they read.
func Exempt(getenv func(string) string, hosts ...string) map[string]string {
	proxy := cmp.Or(getenv("HTTP_PROXY"), getenv("http_proxy"), getenv("HTTPS_PROXY"), getenv("https_proxy"), getenv("ALL_PROXY"), getenv("all_proxy"))
	if proxy == "" {
		return nil
	}
	upper := getenv("NO_PROXY")
	lower := getenv("no_proxy")
	return map[string]string{
		"NO_PROXY": withHosts(cmp.Or(upper, lower), hosts...),
		"no_proxy": withHosts(cmp.Or(lower, upper), hosts...),
	}
}

// withHosts adds the missing hosts to a NO_PROXY list.
func withHosts(list string, hosts ...string) string {
	if list == "*" { // the wildcard matches every host only if it is the sole entry
		return list
	}
	all := strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' })
	for _, h := range hosts {
		if h != "" && !slices.Contains(all, h) {
			all = append(all, h)
		}
	}
	return strings.Join(all, ",")
}
