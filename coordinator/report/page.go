package report

import (
	"fmt"
	"net/http"

	"github.com/slipway-ci/slipway/shared/id"
)

// RunPath is the path that reports link to, followed by a run's ID.
const RunPath = "/runs/"

// PagePattern is the pattern of Page for http.ServeMux.
const PagePattern = "GET " + RunPath + "{run}"

// Page is the target of the links in reports. A browser has no token, so the page reads
// nothing of the run and shows the commands that do.
func Page(w http.ResponseWriter, r *http.Request) {
	run := r.PathValue("run")
	if !id.Valid(run) {
		http.NotFound(w, r)
		return
	}
	w.Header().Set("Content-Type", "text/plain; charset=utf-8")
	_, _ = fmt.Fprintf(w, "Slipway run %[1]s\n\nShow its steps:  slipway runs show %[1]s\nRead its logs:   slipway logs %[1]s\nFollow it:       slipway runs watch %[1]s\n", run)
}
