package actionsrunner

import (
	"encoding/xml"
	"errors"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/slipway-ci/slipway/shared/ci"
)

const (
	maxAnnotations = 1000
	// maxAnnotationText is well above what coordinators show, so that no cut hides a secret from a later mask.
	maxAnnotationText = 8 << 10
	maxSummary        = 1 << 20
)

// results holds what becomes the step's reports. It is masked when it is written, so that a mask
// also covers what came before it.
type results struct {
	annotations []annotation
	summary     strings.Builder
}

// annotation is a Checkstyle file element with one finding.
type annotation struct {
	File    string `xml:"name,attr"`
	Finding struct {
		Severity string `xml:"severity,attr"`
		Line     int    `xml:"line,attr,omitempty"`
		Column   int    `xml:"column,attr,omitempty"`
		Message  string `xml:"message,attr"`
		Title    string `xml:"source,attr,omitempty"`
	} `xml:"error"`
}

// position returns "FILE:LINE: ", as far as these are known.
func (a annotation) position() string {
	switch {
	case a.File == "":
		return ""
	case a.Finding.Line == 0:
		return a.File + ": "
	}
	return a.File + ":" + strconv.Itoa(a.Finding.Line) + ": "
}

// annotate records an annotation with the properties of a workflow command.
func (l *jobLog) annotate(level, message string, properties map[string]string) annotation {
	var a annotation
	if file := properties["file"]; file != "" {
		a.File = path.Clean(ci.Cut(file, maxAnnotationText))
		a.File = strings.TrimPrefix(l.paths.toHost(a.File), l.workspace+"/")
	}
	a.Finding.Severity, a.Finding.Message = level, ci.Cut(message, maxAnnotationText)
	a.Finding.Title = ci.Cut(properties["title"], maxAnnotationText)
	a.Finding.Line, _ = strconv.Atoi(properties["line"])
	a.Finding.Column, _ = strconv.Atoi(properties["col"])
	if len(l.annotations) < maxAnnotations {
		if l.annotations = append(l.annotations, a); len(l.annotations) == maxAnnotations {
			l.print("Warning: the job has reached the limit of " + strconv.Itoa(maxAnnotations) + " annotations")
		}
	}
	return a
}

// summarize adds the GITHUB_STEP_SUMMARY of a step.
func (l *jobLog) summarize(markdown string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.summary.Len()+len(markdown) > maxSummary {
		l.print("Warning: the step's summary is left out, because the job's summary would exceed 1 MiB")
		return
	}
	l.summary.WriteString(strings.TrimRight(markdown, "\n") + "\n\n")
}

// writeResults writes the reports that the agent uploads from dir.
func (l *jobLog) writeResults(dir string) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.summary.Len() > 0 {
		err = os.WriteFile(filepath.Join(dir, ci.ActionsSummaryFile), []byte(l.maskLocked(l.summary.String())), 0o644)
	}
	if len(l.annotations) == 0 {
		return err
	}
	for i := range l.annotations {
		a := &l.annotations[i]
		for _, text := range []*string{&a.File, &a.Finding.Message, &a.Finding.Title} {
			*text = colorCode.ReplaceAllString(l.maskLocked(*text), "")
		}
	}
	data, invalid := xml.Marshal(struct {
		XMLName xml.Name     `xml:"checkstyle"`
		Files   []annotation `xml:"file"`
	}{Files: l.annotations})
	return errors.Join(err, invalid, os.WriteFile(filepath.Join(dir, ci.ActionsAnnotationsFile), data, 0o644))
}
