package project

import (
	"regexp"
	"strings"

	"github.com/Masterminds/semver/v3"
)

var (
	versionNumber = regexp.MustCompile(`\d+(\.\d+){0,2}`)
	compatible    = regexp.MustCompile(`~=\s*(\d+\.\d+)(\.\d+)?`)
)

// pickVersion returns the first of the release lines, such as 22 or 3.12, whose newest version
// is in an npm or Python range. Failing that, it returns the first version in the range's text that is in it.
func pickVersion(versionRange string, preferred []string) string {
	text := compatible.ReplaceAllStringFunc(versionRange, func(op string) string {
		if m := compatible.FindStringSubmatch(op); m[2] == "" {
			return "^" + m[1]
		}
		return strings.Replace(op, "~=", "~", 1)
	})
	constraint, err := semver.NewConstraint(strings.ReplaceAll(text, "==", "="))
	if err != nil {
		return ""
	}
	for _, line := range append(preferred, versionNumber.FindAllString(versionRange, -1)...) {
		newest, err := semver.NewVersion(line + strings.Repeat(".999", 2-strings.Count(line, ".")))
		if err == nil && constraint.Check(newest) {
			return line
		}
	}
	return ""
}

// firstSetting returns the first line of a version file that is not a comment.
func firstSetting(text string) string {
	for line := range strings.Lines(text) {
		if line, _, _ = strings.Cut(line, "#"); strings.TrimSpace(line) != "" {
			return strings.TrimSpace(line)
		}
	}
	return ""
}

// toolVersion returns the version of a tool in the file of asdf or mise, or "".
func (s source) toolVersion(names string) string {
	pattern := regexp.MustCompile(`(?m)^(?:` + names + `)[ \t="']+(\d+(?:\.\d+){0,2})`)
	return submatch(pattern, s.read(".tool-versions")+"\n"+s.read(s.first("mise.toml", ".mise.toml")))
}
