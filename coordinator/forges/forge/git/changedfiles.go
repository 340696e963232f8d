package git

import (
	"context"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/forge"
	"github.com/slipway-ci/slipway/coordinator/forges/forge/check"
)

// ChangedFiles implements forge.Copy.
func (dir localCopy) ChangedFiles(ctx context.Context, base, head string) ([]forge.ChangedFile, error) {
	err := check.Commits(base, head)
	if err != nil {
		return nil, err
	}
	var out strings.Builder
	err = dir.stream(ctx, nil, nil, &out, "diff-tree", "-r", "-z", "--find-renames", "--raw", "--numstat", base, head, "--")
	if err != nil {
		return nil, err
	}
	// Git prints ":MODES OBJECTS STATUS" and the paths of each file, and then the line counts of each in the same order.
	rest := out.String()
	next := func() (field string) {
		field, rest, _ = strings.Cut(rest, "\x00")
		return field
	}
	var files []forge.ChangedFile
	for strings.HasPrefix(rest, ":") {
		_, status, _ := strings.CutLast(next(), " ")
		file := forge.ChangedFile{Path: next(), Status: "modified"}
		switch {
		case status == "A":
			file.Status = "added"
		case status == "D":
			file.Status = "removed"
		case strings.HasPrefix(status, "R"):
			file = forge.ChangedFile{PreviousPath: file.Path, Path: next(), Status: "renamed"}
		}
		files = append(files, file)
	}
	for i := range files {
		added, others, _ := strings.Cut(next(), "\t")
		deleted, _, _ := strings.Cut(others, "\t")
		files[i].Additions, _ = strconv.Atoi(added) // a binary file has "-"
		files[i].Deletions, _ = strconv.Atoi(deleted)
		if files[i].PreviousPath != "" {
			next()
			next()
		}
	}
	return files, nil
}
