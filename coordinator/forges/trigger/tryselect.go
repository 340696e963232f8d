package trigger

import (
	"path"
	"slices"
	"strings"

	"github.com/slipway-ci/slipway/coordinator/forges/trigger/decide"
	"github.com/slipway-ci/slipway/coordinator/forges/tryjobs"
)

// shortName returns the name by which a user selects a workflow file.
func shortName(f decide.File) string { return strings.TrimSuffix(path.Base(f.Path), path.Ext(f.Path)) }

// namesOf returns each WORKFLOW and WORKFLOW/JOB of a file.
func namesOf(f decide.File, jobs []tryjobs.Job) []string {
	names := []string{shortName(f)}
	for _, job := range jobs {
		names = append(names, shortName(f)+"/"+job.Name)
	}
	return slices.Compact(names)
}

// selectJobs returns the jobs of a file that a user's names select, with those that they need, and the names that select any.
// A workflow is named by its file, with or without the directory and the extension, or by its key name.
func selectJobs(f decide.File, jobs []tryjobs.Job, names []string) (selected tryjobs.Set, matched []string) {
	aliases := []string{shortName(f), path.Base(f.Path), f.Path}
	if f.Workflow != nil {
		aliases = append(aliases, f.Workflow.Name)
	}
	wanted := tryjobs.Set{}
	for _, name := range names {
		all := slices.Contains(aliases, name)
		found := all
		for _, alias := range aliases {
			jobName, inFile := strings.CutPrefix(name, alias+"/")
			found = found || inFile && f.Workflow == nil // the try reports what is wrong with the file
			for _, job := range jobs {
				if all || inFile && (jobName == job.Name || jobName == job.ID) {
					wanted[job.ID], found = true, true
				}
			}
		}
		if found {
			matched = append(matched, name)
		}
	}
	return tryjobs.WithNeeds(jobs, func(job tryjobs.Job) bool { return len(names) == 0 || wanted[job.ID] }), matched
}
