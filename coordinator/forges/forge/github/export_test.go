package github

import (
	"net/http"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// NewWithSmallPages is New with pages of two items.
func NewWithSmallPages(cfg forge.Config) (forge.Hosted, error) {
	f, err := New(cfg)
	if err == nil {
		f.(*client).pageSize = 2
	}
	return f, err
}

// APIURL returns the address that a forge sends its requests to.
func APIURL(f forge.Hosted) string { return f.(*client).endpoint.url }

// NewOn is New with another network.
func NewOn(network http.RoundTripper, cfg forge.Config) (forge.Hosted, error) {
	return newOn(network, cfg)
}
