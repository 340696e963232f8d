package api

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/slipway-ci/slipway/coordinator/runs/submit"
	"github.com/slipway-ci/slipway/shared/actions"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/spec"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// SchemaPattern is the mux pattern of the workflow schema.
const SchemaPattern = "GET /schemas/workflow.v1.json"

// SchemaHandler serves the JSON Schema of workflow files, which editors fetch without a token.
func SchemaHandler() http.Handler { return serveSchema(spec.Schema) }

func serveSchema(schema func() []byte) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/schema+json")
		w.Header().Set("Access-Control-Allow-Origin", "*") // for editors that run in a browser
		_, _ = w.Write(schema())                           // the client may be gone
	})
}

// sentIncludes reads included files from a request. The server fetches nothing for a
// submitted workflow, so a caller gains no access through it.
func sentIncludes(files map[string]string) spec.IncludeFunc {
	return func(file spec.Include) ([]byte, error) {
		text, ok := files[file.String()]
		if !ok {
			return nil, actions.NoFile(errors.New("the request does not contain it; start the run with `slipway run`, or add the file to includes"))
		}
		return []byte(text), nil
	}
}

// sentChanges returns the changed files of a request, or nil if they are unknown.
func sentChanges(c *pb.ChangedFiles) *submit.Changes {
	const maxPath = 4 << 10 // bytes; bounds the work of a glob
	if c == nil || slices.ContainsFunc(c.GetPaths(), func(path string) bool { return len(path) > maxPath }) {
		return nil
	}
	return &submit.Changes{Paths: c.GetPaths()}
}

// groupSteps returns the ids of a group's steps, or nil if id names no group.
func groupSteps(r *ci.Run, id string) []string {
	if r.Workflow == nil {
		return nil
	}
	if steps := r.Workflow.StepIDs(id); steps[0] != id {
		return steps
	}
	return nil
}

// findStepOrGroup returns an error unless the run has a step or a group with the id.
func findStepOrGroup(r *ci.Run, id string) error {
	if r.Step(id) != nil || groupSteps(r, id) != nil {
		return nil
	}
	_, err := findStep(r, id)
	return err
}

// parallelWait explains a pending step that needs nothing but a slot of its matrix.
func parallelWait(r *ci.Run, s *ci.StepRun) *ci.WaitReason {
	def := r.Workflow.Step(s.ID)
	if def == nil || def.Variant == nil || def.Variant.MaxParallel == 0 {
		return nil
	}
	return &ci.WaitReason{
		Code: ci.WaitMaxParallel, Since: r.CreatedAt,
		Message: fmt.Sprintf("waits for a slot: %s has max_parallel %d", def.Variant.Group, def.Variant.MaxParallel),
	}
}
