package testsplit

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"strings"
	"syscall"
)

// findFiles returns the files that match the pattern of --glob. Unlike a shell, it fails for a directory that it
// cannot read. The init cannot afford shared/base/glob, so the syntax that only that package has is refused.
func findFiles(pattern string) ([]string, error) {
	if strings.Contains(pattern, "{") || strings.HasPrefix(pattern, "!") {
		return nil, errors.New("braces and exclusions are not supported; repeat --glob, or use --list with find")
	}
	segments := strings.Split(strings.ReplaceAll(pattern, "[!", "[^"), "/")
	for _, segment := range segments {
		if segment != "**" && strings.Contains(segment, "**") {
			return nil, errors.New("** must be a complete segment, as in tests/**/*.py")
		}
		_, err := path.Match(segment, "")
		if err != nil {
			return nil, err
		}
	}
	if segments[len(segments)-1] == "**" {
		segments = append(segments, "*")
	}
	start := "."
	if path.IsAbs(pattern) {
		start = "/"
	}
	var f finder
	err := f.walk(start, segments)
	return f.files, err
}

type finder struct{ files []string }

// walk collects the files below name that match the remaining segments.
func (f *finder) walk(name string, segments []string) error {
	if len(segments) == 0 {
		info, err := os.Stat(name)
		if err == nil && !info.IsDir() {
			f.files = append(f.files, name)
		}
		return unlessAbsent(err)
	}
	segment, rest := segments[0], segments[1:]
	if !strings.ContainsAny(segment, `*?[\`) {
		return f.walk(path.Join(name, segment), rest)
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return unlessAbsent(err)
	}
	for _, entry := range entries {
		matches, _ := path.Match(segment, entry.Name()) // findFiles has checked the syntax
		switch {
		case segment == "**" && entry.IsDir():
			err = f.walk(path.Join(name, entry.Name()), segments)
		case segment != "**" && matches:
			err = f.walk(path.Join(name, entry.Name()), rest)
		}
		if err != nil {
			return err
		}
	}
	if segment == "**" {
		return f.walk(name, rest)
	}
	return nil
}

func unlessAbsent(err error) error {
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) {
		return nil
	}
	return err
}
