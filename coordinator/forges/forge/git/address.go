package git

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
)

// address is a clone URL that is safe to pass to git.
type address struct {
	// protocol is git's name for the transport: https, http, ssh, git or file.
	protocol string
	// host includes the port.
	host string
	path string
}

var (
	hostName = regexp.MustCompile(`^([A-Za-z0-9][A-Za-z0-9._-]*|\[[0-9A-Fa-f:.]+\])(:[0-9]+)?$`)
	userName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9._-]*$`)
	scpStyle = regexp.MustCompile(`^(?:([^@/:]+)@)?([^@/:]+):([^:-].*)$`)
)

// parseAddress accepts only the forms of git-clone(1) that name a server or an
// absolute path. That excludes options, and remote helpers such as "ext::", which
// run commands. Its errors do not quote the URL, which may contain a password.
func parseAddress(raw string) (address, error) {
	invalid := func(why string) (address, error) {
		return address{}, fmt.Errorf("%w: the repository URL %s", forge.ErrInvalid, why)
	}
	const forms = "must have the form https://HOST/PATH, ssh://USER@HOST/PATH or USER@HOST:PATH"
	var a address
	var user string
	switch scp := scpStyle.FindStringSubmatch(raw); {
	case len(raw) > 2048 || strings.ContainsFunc(raw, func(r rune) bool { return r < ' ' || r == 0x7f }):
		return invalid("is too long or contains control characters")
	case strings.HasPrefix(raw, "/"):
		a = address{protocol: "file", path: raw}
	case strings.Contains(raw, "://"):
		u, err := url.Parse(raw)
		if err != nil || strings.ContainsAny(raw, `?#\`) || !strings.HasPrefix(raw, u.Scheme+"://") ||
			!slices.Contains([]string{"https", "http", "ssh", "git", "file"}, u.Scheme) || u.Scheme == "file" && u.Host != "" {
			return invalid(forms)
		}
		if _, password := u.User.Password(); password || u.User != nil && u.Scheme != "ssh" {
			return invalid("must not contain a user name or password; configure them as credentials")
		}
		a, user = address{protocol: u.Scheme, host: u.Host, path: u.Path}, u.User.Username()
	case scp != nil:
		a, user = address{protocol: "ssh", host: scp[2], path: scp[3]}, scp[1]
	default:
		return invalid(forms)
	}
	if a.protocol != "file" && !hostName.MatchString(a.host) || user != "" && !userName.MatchString(user) {
		return invalid(forms)
	}
	if slices.Contains(strings.Split(a.path, "/"), "..") {
		return invalid(`must not contain ".."`)
	}
	return a, nil
}

// contains reports whether other is on the same server, at or below a's path.
func (a address) contains(other address) bool {
	dir := func(p string) string { return strings.TrimSuffix(path.Clean("/"+p), "/") + "/" }
	return a.protocol == other.protocol && strings.EqualFold(a.host, other.host) && strings.HasPrefix(dir(other.path), dir(a.path))
}
