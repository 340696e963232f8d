package builder

import (
	"errors"
	"regexp"
	"strings"

	"github.com/slipway-ci/slipway/shared/base/lazyregexp"
	"github.com/slipway-ci/slipway/shared/ci"
)

// The engine reports all of these causes only as text.
var (
	rateLimitText = regexp.MustCompile(`(?i)too ?many ?requests|rate limit|(HTTP|status|code):? 429\b`)
	outageText    = lazyregexp.New(`(?i)(HTTP|code):? 5\d\d\b|: 5\d\d\b|no such host|unreachable|no route to host|deadline exceeded|` +
		`timed out`)
	loginText      = regexp.MustCompile(`(?i)(HTTP|status|code):? 40[13]\b|authorization failed`)
	missingText    = lazyregexp.New(`(?i)not found|(manifest|name) unknown|no match`)
	urlText        = regexp.MustCompile(`https?://[^\s"]*[^\s":]`)
	unmappedIDText = lazyregexp.New(`(?i)(chown|chgrp|ownership|set(res)?[ug]id|setgroups|find (user|group)).*invalid argument|` +
		`EINVAL.*chown|cannot be mapped to a host ID|unmapped user`)
	unknownFlagText = regexp.MustCompile(`(?i)unknown flag: (--)?(link|parents|exclude|checksum|keep-git-dir|unpack|network|start-interval)\b`)
)

var loopbackName = regexp.MustCompile(`^(localhost|127(\.\d+){3})[:/]`)

const (
	loopbackRemedy = "a private engine has its own loopback address; use another address of the host, or push the image to the cluster's registry"
	idRemedy       = "a private engine has only the user and group IDs up to 65535. Use lower IDs, also in base images, " +
		"and unpack archives with `RUN tar --no-same-owner -xf FILE`"
	syntaxRemedy = "this engine needs `# syntax=docker/dockerfile:1` as the Dockerfile's first line for "
)

func withRemedy(cause, remedy string) string {
	if remedy == "" {
		return cause
	}
	return cause + "; " + remedy
}

// registryAnswer removes URLs and an image's name from an error's text, because they can contain any word.
func registryAnswer(text, name string) string {
	repository, version := splitName(name)
	short := strings.TrimPrefix(strings.TrimPrefix(repository, "docker.io/"), "library/")
	mention := regexp.MustCompile(`\b` + regexp.QuoteMeta(short) + `(:` + regexp.QuoteMeta(version) + `)?\b`)
	return mention.ReplaceAllString(urlText.ReplaceAllString(text, ""), "")
}

// outage reports whether an image's registry failed or limited the rate. A refusal or a missing image is no outage.
func outage(err error, name string) bool {
	if errors.Is(err, errEngineLost) {
		return false
	}
	answer := registryAnswer(err.Error(), name)
	return temporaryText.MatchString(answer) || rateLimitText.MatchString(answer) || outageText.MatchString(answer)
}

// refused reports whether an image's registry has denied access to it, or does not have it.
func refused(err error, name string) bool {
	answer := registryAnswer(err.Error(), name)
	definite := refusalText.MatchString(answer) || loginText.MatchString(answer) || missingText.MatchString(answer)
	return definite && !outage(err, name)
}

// registryRemedy returns the remedy for a failure to read an image from another registry than the cluster's, or "".
func registryRemedy(cause, name string) string {
	host, _, _ := strings.Cut(name, "/")
	answer := registryAnswer(cause, name)
	switch {
	case name == "" || host == ci.RegistryHost:
		return ""
	case rateLimitText.MatchString(answer):
		return "to raise the rate limit, name a login for " + host + " under registry_auth, or use a registry mirror"
	case outage(errors.New(cause), name):
		return "check that this host can reach " + host + ", or use a registry mirror"
	case refusalText.MatchString(answer), loginText.MatchString(answer):
		return "check the image's name, and name a login for " + host + " that may read it under registry_auth"
	default:
		return ""
	}
}

// unmappedID reports whether a line says that a user or group ID does not exist in a user namespace.
func unmappedID(line string) bool {
	// Every output line passes here, and few are worth the regular expression.
	suspect := strings.Contains(line, "nvalid argument") || strings.Contains(line, "mapped")
	return suspect && unmappedIDText.MatchString(line)
}

// syntaxRemedyFor returns the remedy for an instruction, which may be nil, that is too new for the engine's own parser, or "".
func syntaxRemedyFor(in *instruction, cause string) string {
	flag := unknownFlagText.FindStringSubmatch(cause)
	switch {
	case flag != nil:
		return syntaxRemedy + "--" + flag[2]
	case in != nil && in.HasHeredoc() && errorLine.MatchString(cause) && !strings.Contains(cause, "heredoc"):
		return syntaxRemedy + "heredocs"
	default:
		return ""
	}
}
