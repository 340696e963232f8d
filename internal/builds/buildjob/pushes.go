package buildjob

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/slipway-ci/slipway/shared/atomicfile"
)

// PushLog is the file beside Job.Report in which the builder lists its pushes, also if a later one fails.
const PushLog = "pushes.json"

// Push is a target of build.push that has got the image.
type Push struct {
	Name, Digest string
	// Ref is the same image in the cluster's registry, by digest.
	Ref string
}

// WritePushes replaces a PushLog.
func WritePushes(path string, pushes []Push) error {
	data, _ := json.Marshal(pushes) // strings always encode
	return atomicfile.WriteUnsynced(path, data, 0o644)
}

// ReadPushes returns none if there is no file.
func ReadPushes(path string) (pushes []Push, _ error) {
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &pushes)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read which tags the build has pushed: %w", err)
	}
	return pushes, nil
}
