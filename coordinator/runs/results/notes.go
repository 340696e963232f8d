package results

import (
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
	"github.com/slipway-ci/slipway/shared/runs/testreport"
)

// hasNotes reports whether an attempt may have notes of `slipway step annotate`.
func hasNotes(def *ci.Step, a *ci.Attempt) bool {
	return logpath.Summarized(a.Artifacts) || slices.ContainsFunc(a.Artifacts, func(f ci.Artifact) bool {
		format, _ := def.ReportFile(f.Path)
		return format != ""
	})
}

// note returns the annotation of a Markdown or text file. One in ci.NotesDir has its style in its name.
func note(file, text string) Annotation {
	name, styled := strings.CutPrefix(file, ci.NotesDir+"/")
	a := Annotation{Level: testreport.LevelNotice, File: name, Message: text}
	for _, level := range []string{testreport.LevelWarning, testreport.LevelError} {
		if styled && strings.HasSuffix(name, "-"+level+".md") {
			a.Level = level
		}
	}
	return a
}
