package supervisor

import (
	"context"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/runtime"
	"github.com/slipway-ci/slipway/shared/base/retry"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/runimage"
	"github.com/slipway-ci/slipway/shared/wire"
)

// Images passes images between the steps of a run. All methods are idempotent by attempt.
type Images interface {
	// Provide gives the engine behind a step's Docker socket the images of the step's ancestors. It starts a private
	// engine, which then runs at least until keep ends.
	Provide(ctx, keep context.Context, a *wire.Assignment, use ImageUse) error
	// ForContainers gives the host's engine those of the images that the step's own containers run, and returns their IDs by name.
	ForContainers(ctx context.Context, a *wire.Assignment, use ImageUse) (map[string]string, error)
	// Tags returns the record of the tags of an attempt's run.
	Tags(attempt ci.AttemptID) runimage.Tags
	// Notes returns the lines for the step's log that its Docker socket has produced.
	Notes(attempt ci.AttemptID) []string
	// Commit returns the names that the step has left, even with an error. Its Docker socket must be closed.
	Commit(ctx context.Context, a *wire.Assignment) ([]ci.ImageResult, error)
	// HandOver uploads what later steps need of the attempt's images, if the host is draining.
	HandOver(ctx context.Context, attempt ci.AttemptID)
}

// ImageUse holds the arguments of Images that are not in the assignment.
type ImageUse struct {
	Logins []ci.RegistryLogin
	Say    func(string)
	// Workspace waits for the checkout, and returns its directory.
	Workspace func(context.Context) (string, error)
	// ReportDir is the step's report directory on the host.
	ReportDir string
}

const (
	// imageNotesInterval is how soon the log says that a command is waiting for another run.
	imageNotesInterval = time.Second
	// imageCommitTime bounds how long an outcome waits for an engine that hangs.
	imageCommitTime = 20 * time.Second
)

func hasSocket(a *wire.Assignment) bool {
	return dockerMode(a) == ci.DockerHost || dockerMode(a) == ci.DockerPrivate
}

func (w *worker) provideImages(ctx, keep context.Context, a *wire.Assignment, use ImageUse) error {
	if w.sup.deps.Images == nil || !hasSocket(a) {
		return nil
	}
	use.ReportDir = w.reportDir()
	err := w.sup.deps.Images.Provide(ctx, keep, a, use)
	if err != nil {
		return withReason(ci.ReasonInfra, err)
	}
	return nil
}

func (w *worker) findOwnImages(ctx context.Context, a *wire.Assignment, use ImageUse) (err error) {
	if w.sup.deps.Images == nil {
		return nil
	}
	w.ownImages, err = w.sup.deps.Images.ForContainers(ctx, a, use)
	if err != nil {
		return withReason(ci.ReasonImagePull, err)
	}
	return nil
}

// useOwnImages replaces the names that the run has set by IDs and digests, which no other run can move.
// The runtime resolves all other tags through the run's record.
func (w *worker) useOwnImages(spec *runtime.Spec) {
	if w.sup.deps.Images != nil {
		spec.Tags = w.sup.deps.Images.Tags(w.id)
	}
	inherited := inheritedImages(&w.entry.Assignment)
	spec.Image, spec.Pull = runimage.ForContainer(spec.Image, spec.Pull, inherited, w.ownImages)
	for i := range spec.Services {
		s := &spec.Services[i]
		s.Image, s.Pull = runimage.ForContainer(s.Image, s.Pull, inherited, w.ownImages)
	}
}

func inheritedImages(a *wire.Assignment) []ci.InheritedImage {
	if a.Inheritance == nil {
		return nil
	}
	return a.Inheritance.Images
}

func (w *worker) logImageNotes(ctx context.Context) {
	logged := 0
	for running := true; running; {
		running = retry.Pause(ctx, imageNotesInterval)
		notes := w.sup.deps.Images.Notes(w.id)
		for ; logged < len(notes); logged++ {
			w.say(oneLine(notes[logged]))
		}
	}
}

// commitImages precedes the report of the outcome, which has the names.
func (w *worker) commitImages(ctx context.Context, e *Entry) {
	defer close(w.imagesCommitted)
	if w.sup.deps.Images == nil || e.Stage == StageShipped {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, imageCommitTime)
	defer cancel()
	results, err := w.sup.deps.Images.Commit(ctx, &e.Assignment)
	if err != nil {
		w.logger.Warn("cannot keep a step's images", "error", err)
	}
	w.leftImages.Store(&results)
}

// awaitImages does not delay the outcome of a step that can leave none.
func (w *worker) awaitImages(ctx context.Context) error {
	if !runimage.Leaves(&w.entry.Assignment.Step) {
		return nil
	}
	return awaitClosed(ctx, w.imagesCommitted)
}

func (w *worker) imageResults() []ci.ImageResult {
	left := w.leftImages.Load()
	if left == nil {
		return w.entry.Images
	}
	return *left
}

func (w *worker) handOverImages(ctx context.Context, a *wire.Assignment) {
	if w.sup.deps.Images != nil && a.Step.PassesImages() {
		w.sup.deps.Images.HandOver(ctx, w.id)
	}
}
