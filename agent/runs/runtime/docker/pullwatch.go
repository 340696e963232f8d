package docker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/agent/runs/preparation"
)

const (
	// pullStall is how long a pull may wait for its registry without progress. The engine has no
	// such limit once a download has begun.
	pullStall = 2 * time.Minute
	// pullBusy is the same while the engine unpacks layers, or queues them behind other pulls.
	pullBusy = 15 * time.Minute
)

// pullWatch cancels a pull that makes no progress.
type pullWatch struct {
	timer  *time.Timer
	layers map[string]layerProgress
	sizes  map[string]int64 // of the layers that it has downloaded
	digest string           // of the image, once the engine has reported it
}

type layerProgress struct {
	status string
	bytes  int64
}

// watchPull returns the context for a pull. The caller must call stop.
func watchPull(ctx context.Context) (watched context.Context, w *pullWatch, stop func()) {
	watched, cancel := context.WithCancelCause(ctx)
	w = &pullWatch{layers: map[string]layerProgress{}, sizes: map[string]int64{}}
	w.timer = time.AfterFunc(pullStall, func() {
		cancel(fmt.Errorf("timeout: the pull has made no progress for at least %s", pullStall))
	})
	return watched, w, func() {
		w.timer.Stop()
		for _, size := range w.sizes {
			preparation.Downloaded(ctx, size)
		}
		cancel(nil)
	}
}

// follow reads the engine's messages to their end, as awaitPull does.
func (w *pullWatch) follow(body io.Reader) error {
	return readProgress(body, w.note)
}

// note ignores repetitions: the containerd store reports a stalled layer ten times a second.
func (w *pullWatch) note(m *progressMessage) {
	digest, isDigest := strings.CutPrefix(m.Status, "Digest: ")
	if isDigest {
		w.digest = digest
	}
	now := layerProgress{m.Status, m.ProgressDetail.Current}
	if w.layers[m.ID] == now {
		return
	}
	w.layers[m.ID] = now
	if m.Status == "Downloading" {
		w.sizes[m.ID] = max(m.ProgressDetail.Total, now.bytes)
	}
	w.timer.Reset(w.limit())
}

// addedImage reports whether the engine has listed layers. The classic store does that only for an image
// that it lacks, whose configuration it must download.
func (w *pullWatch) addedImage() bool {
	for _, layer := range w.layers {
		if layer.status == "Pull complete" || layer.status == "Already exists" {
			return true
		}
	}
	return false
}

func (w *pullWatch) limit() time.Duration {
	downloading := false
	local := false
	for _, layer := range w.layers {
		switch {
		case layer.status == "Extracting":
			return pullBusy
		case layer.status == "Downloading", layer.status == "Pulling fs layer", strings.HasPrefix(layer.status, "Retrying"):
			downloading = true
		case layer.status == "Waiting", layer.status == "Verifying Checksum", layer.status == "Download complete":
			local = true
		}
	}
	if local && !downloading {
		return pullBusy
	}
	return pullStall
}

// progressMessage is one message of the engine about a pull or a load.
type progressMessage struct {
	ID             string `json:"id"`
	Status         string `json:"status"`
	ProgressDetail struct {
		Current int64 `json:"current"`
		Total   int64 `json:"total"`
	} `json:"progressDetail"`
	Error       string `json:"error"`
	ErrorDetail struct {
		Message string `json:"message"`
	} `json:"errorDetail"`
}

// readProgress passes each message to note. A failure is the last message.
func readProgress(body io.Reader, note func(*progressMessage)) error {
	decoder := json.NewDecoder(body)
	for {
		var m progressMessage
		err := decoder.Decode(&m)
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case m.ErrorDetail.Message != "":
			return errors.New(m.ErrorDetail.Message)
		case m.Error != "":
			return errors.New(m.Error)
		}
		note(&m)
	}
}
