package actionsrunner

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// latestUbuntu is what ubuntu-latest means on GitHub.
const latestUbuntu = "26.04"

// readOSRelease returns the lines of the image's os-release file, or none if it has no such file.
func readOSRelease() []string {
	data, _ := os.ReadFile("/etc/os-release")
	return strings.Split(strings.ReplaceAll(string(data), `"`, ""), "\n")
}

// versionWarning says that a job runs on another Ubuntu version than it would on GitHub. Otherwise it returns "".
func versionWarning(labels, osRelease []string) string {
	i := slices.IndexFunc(osRelease, func(line string) bool { return strings.HasPrefix(line, "VERSION_ID=") })
	if i < 0 || !slices.Contains(osRelease, "ID=ubuntu") {
		return ""
	}
	actual := strings.TrimPrefix(osRelease[i], "VERSION_ID=")
	for _, label := range labels {
		rest, isUbuntu := strings.CutPrefix(label, "ubuntu-")
		meant, _, _ := strings.Cut(rest, "-")
		if meant == "latest" {
			meant = latestUbuntu
		}
		if isUbuntu && strings.Contains(meant, ".") && meant != actual {
			return fmt.Sprintf("%s is Ubuntu %s on GitHub, and this image has %s; an administrator can add a runner for the label", label, meant, actual)
		}
	}
	return ""
}
