package ci

import "strings"

// ReportFormat is the format of a file that a step names under tests or annotations.
type ReportFormat string

// The report formats.
const (
	ReportJUnit      ReportFormat = "junit"
	ReportCheckstyle ReportFormat = "checkstyle"
	ReportMarkdown   ReportFormat = "markdown"
	ReportText       ReportFormat = "text"
)

const reportArtifacts = "_reports/"

// NotesDir is the directory of the workspace from which an agent uploads the notes of `slipway step annotate`.
// They are Markdown reports that no step declares, with names such as 01-warning.md.
const NotesDir = ".slipway-notes"

// ArtifactName returns the ArtifactSpec.Name under which files of the format are stored.
// Reports are artifacts, so agents of every version upload them.
func (f ReportFormat) ArtifactName() string { return reportArtifacts + string(f) }

// Report returns the format of the files if the spec holds reports, else "".
func (a ArtifactSpec) Report() ReportFormat {
	name, ok := strings.CutPrefix(a.Name, reportArtifacts)
	if f := ReportFormat(name); ok && (f == ReportJUnit || f == ReportCheckstyle || f == ReportMarkdown || f == ReportText) {
		return f
	}
	return ""
}

// ReportFile returns the format and the workspace path of an artifact of the step. The
// format is empty if the artifact is not a report.
func (s *Step) ReportFile(artifact string) (ReportFormat, string) {
	note, isNote := strings.CutPrefix(artifact, ReportMarkdown.ArtifactName()+"/"+NotesDir+"/")
	if isNote {
		return ReportMarkdown, NotesDir + "/" + note
	}
	for _, a := range s.Artifacts {
		if file, ok := strings.CutPrefix(artifact, a.Name+"/"); ok && a.Report() != "" {
			return a.Report(), file
		}
	}
	return "", ""
}

// ReceivesSecrets reports whether the files that the step writes can contain credentials
// that Slipway gave it.
func (s *Step) ReceivesSecrets() bool {
	return len(s.AllSecrets())+len(s.IDTokens)+len(s.RegistryAuth) > 0 || s.RunsIn != "" || s.ForgeRunner != nil ||
		s.Actions != nil && len(s.Actions.Secrets) > 0 || s.RequestsIDTokens()
}

// RequestsIDTokens reports whether the step is a GitHub Actions job with the permission id-token: write.
func (s *Step) RequestsIDTokens() bool {
	return s.Actions != nil && s.Actions.Permissions["id-token"] == "write"
}
