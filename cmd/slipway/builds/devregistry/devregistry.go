// Package devregistry connects `slipway dev` with the cluster's registry. It guards the registry's address without
// a login, and exports the directory in which earlier releases have stored their images.
package devregistry

import (
	"net"
	"net/http"
)

// LoopbackOnly refuses requests that do not name this host, which prevents DNS rebinding.
func LoopbackOnly(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if !local(req) {
			http.Error(w, "this registry serves only localhost and 127.0.0.1, not "+req.Host, http.StatusForbidden)
			return
		}
		next.ServeHTTP(w, req)
	})
}

// local reports whether a request names this machine. A web page whose own name has come
// to mean 127.0.0.1 could else push images that steps run: to the browser it is one site.
func local(req *http.Request) bool {
	host, _, err := net.SplitHostPort(req.Host)
	if err != nil {
		host = req.Host
	}
	ip := net.ParseIP(host)
	return host == "localhost" || ip != nil && ip.IsLoopback()
}
