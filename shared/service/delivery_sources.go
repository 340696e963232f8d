package service

import (
	"path"
	"strings"
)

// BuildSources returns ci.Build.Sources for the builds of the service in a directory, or nil if they see every file.
func (f *File) BuildSources(dir string) []string {
	if !f.OnlySources || path.Clean(dir) == "." {
		return nil
	}
	literal := strings.NewReplacer(`\`, `\\`, `*`, `\*`, `?`, `\?`, `[`, `\[`, `{`, `\{`, `!`, `\!`).Replace(dir)
	return append([]string{literal}, f.SourcePaths...)
}
