package reuse

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// maxOutlined bounds the paths of an outline. Beyond it, directories stand for their files.
	maxOutlined = 2000
	// maxListed bounds the differences that the explanation of a miss names.
	maxListed = 5
	// outlineDigest is the length of a digest in an outline. An outline only explains; it never decides a hit.
	outlineDigest = 12
)

// outline has a digest for each input of a result, from which a later miss is explained.
type outline struct {
	Run string // for people
	// Depth is the number of path segments after which a directory stands for its files.
	Depth int
	Parts map[string]string
}

// outlineDepth returns the greatest depth at which the outline of files stays within maxOutlined, and at least 1.
func outlineDepth(files []File) int {
	const deepest = 32
	depth := deepest
	for len(files) > maxOutlined && depth > 1 && len(groupFiles(files, depth)) > maxOutlined {
		depth /= 2
	}
	return depth
}

// groupFiles returns the files by their description at a depth.
func groupFiles(files []File, depth int) map[string][]string {
	groups := map[string][]string{}
	for _, f := range files {
		name := "file " + printable(f.Path)
		segments := strings.SplitN(f.Path, "/", depth+1)
		if len(segments) > depth {
			name = "directory " + printable(strings.Join(segments[:depth], "/"))
		}
		groups[name] = append(groups[name], f.Path, f.Content)
	}
	return groups
}

func printable(path string) string {
	if utf8.ValidString(path) && !strings.ContainsFunc(path, func(c rune) bool { return !unicode.IsPrint(c) }) {
		return path
	}
	return strconv.Quote(path)
}

func (in *inputs) outline(s signer, depth int) map[string]string {
	digests := map[string]string{}
	for name, value := range in.parts() {
		digests[name] = s.sum(name, value)[:outlineDigest]
	}
	for name, group := range groupFiles(in.files, depth) {
		digests[name] = s.sum(group...)[:outlineDigest]
	}
	return digests
}

// differences lists how the inputs differ from an outline. Files come last, because there can be many.
func differences(now, before map[string]string) []string {
	names := slices.Concat(slices.Collect(maps.Keys(now)), slices.Collect(maps.Keys(before)))
	slices.Sort(names)
	var others, files []string
	for _, name := range slices.Compact(names) {
		var text string
		switch {
		case now[name] == before[name]:
			continue
		case before[name] == "":
			text = name + " is new"
		case now[name] == "":
			text = name + " was removed"
		default:
			text = name + " has changed"
		}
		if strings.HasPrefix(name, "file ") || strings.HasPrefix(name, "directory ") {
			files = append(files, text)
		} else {
			others = append(others, text)
		}
	}
	return append(others, files...)
}

// explain says why inputs have no result, by comparing them with the most similar of the latest results.
func explain(in *inputs, s signer, latest []*outline) string {
	var nearest *outline
	var found []string
	for _, o := range latest {
		list := differences(in.outline(s, o.Depth), o.Parts)
		if nearest == nil || len(list) < len(found) {
			nearest = o
			found = list
		}
	}
	switch {
	case nearest == nil:
		return "the step has no earlier result that this run may use"
	case len(found) == 0:
		return "the result of run " + nearest.Run + " has expired"
	case len(found) > maxListed:
		found = append(found[:maxListed], fmt.Sprintf("and %d more", len(found)-maxListed))
	}
	return "since run " + nearest.Run + ", " + strings.Join(found, ", ")
}
