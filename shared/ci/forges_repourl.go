package ci

import "strings"

// minTokenUser is the length from which a user name without a password is
// taken to be an access token, as in https://TOKEN@github.com/acme/api.
const minTokenUser = 20

// SplitRepoLogin separates a repository URL from the credentials in it. The
// login is the URL's userinfo, still percent-encoded. It is empty, and the URL
// unchanged, when the URL holds no password or token.
func SplitRepoLogin(repo string) (url, login string) {
	scheme, rest, ok := strings.Cut(repo, "://")
	if !ok {
		return repo, ""
	}
	authority, _, _ := strings.Cut(rest, "/")
	at := strings.LastIndex(authority, "@")
	if at < 0 {
		return repo, ""
	}
	login = authority[:at]
	user, _, hasPassword := strings.Cut(login, ":")
	if strings.Contains(strings.ToLower(scheme), "ssh") {
		if !hasPassword {
			return repo, ""
		}
		return scheme + "://" + user + rest[at:], login
	}
	if !hasPassword && len(user) < minTokenUser {
		return repo, ""
	}
	return scheme + "://" + rest[at+1:], login
}

// RedactRepo returns a repository URL without its password or token.
func RedactRepo(repo string) string {
	url, _ := SplitRepoLogin(repo)
	return url
}

// RepoHasPrefix reports whether a repository lies at or below a URL prefix. It
// compares scheme, host and whole path segments, and ignores user names,
// default ports and a trailing ".git". git@host:path counts as ssh://host/path.
func RepoHasPrefix(repo, prefix string) bool {
	repo, prefix = CanonicalRepo(repo), CanonicalRepo(prefix)
	return prefix != "" && (repo == prefix || strings.HasPrefix(repo, prefix+"/"))
}

// dotsAndSlashes decodes the escapes that can hide a dot segment.
var dotsAndSlashes = strings.NewReplacer("%2e", ".", "%2E", ".", "%2f", "/", "%2F", "/")

// CanonicalRepo returns the form of a remote URL that RepoHasPrefix compares.
// It returns "" for a local path and for a path with dot segments.
func CanonicalRepo(repo string) string {
	scheme, rest, ok := strings.Cut(repo, "://")
	if !ok {
		host, path, scp := strings.Cut(repo, ":")
		if !scp || strings.Contains(host, "/") {
			return ""
		}
		scheme, rest = "ssh", host+"/"+strings.TrimPrefix(path, "/")
	}
	scheme = strings.ToLower(scheme)
	host, path, _ := strings.Cut(rest, "/")
	if strings.ContainsAny(host, `?#\`) {
		return "" // clients disagree on where such a host ends
	}
	host = strings.ToLower(host[strings.LastIndex(host, "@")+1:])
	host = strings.TrimSuffix(host, map[string]string{"http": ":80", "https": ":443", "ssh": ":22"}[scheme])
	path = strings.TrimSuffix(strings.TrimRight(path, "/"), ".git")
	dots := dotsAndSlashes.Replace(path)
	if host == "" || strings.Contains("/"+dots+"/", "/../") {
		return ""
	}
	return strings.TrimRight(scheme+"://"+host+"/"+path, "/")
}

// IsSSHRepo reports whether git reaches a repository over SSH.
func IsSSHRepo(repo string) bool { return strings.HasPrefix(CanonicalRepo(repo), "ssh://") }

// RedactLogin removes the password or token of a repository URL from a text that
// may quote the URL.
func RedactLogin(text, repo string) string {
	if _, login := SplitRepoLogin(repo); login != "" {
		return strings.ReplaceAll(text, login+"@", "")
	}
	return text
}
