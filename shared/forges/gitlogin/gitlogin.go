// Package gitlogin makes git send a password with its first request.
//
// By default, git asks its credential helper only after a 401. A forge does not answer 401 for a public
// repository, and applies its limits for anonymous clients instead.
package gitlogin

import (
	"encoding/base64"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
)

// Setting is an entry of git's configuration.
type Setting struct{ Key, Value string }

// Encode returns a login as it appears in a request, which is as secret as the password.
func Encode(username, password string) string {
	return base64.StdEncoding.EncodeToString([]byte(username + ":" + password))
}

// Settings returns the configuration that sends a login to the URLs below a prefix. Apply shorter prefixes first.
// If Declined accepts the command's error, repeat the command without these settings.
//
// Git LFS must not get them: it would add the header to requests that already have one.
func Settings(prefix, username, password string) []Setting {
	key := "http." + prefix + "."
	return []Setting{
		{key + "extraHeader", ""}, // drops the header of a shorter prefix
		{key + "extraHeader", "Authorization: Basic " + Encode(username, password)},
		// After a redirect, git would send the header to the new host.
		{key + "followRedirects", "false"},
	}
}

var declineSigns = lazyregexp.New(`(?i)returned error: (30[0-9]|40[0134])|authentication failed|could not read (username|password)|` +
	`repository ('.*' )?not found`)

// Declined reports whether git's error text shows a redirect or a rejected login. A renamed repository needs the
// redirect, and a public one needs no login.
func Declined(text string) bool { return declineSigns.MatchString(text) }
