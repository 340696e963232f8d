package stepapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// maxBody bounds a call, in bytes. Reports have a lower limit of their own.
const maxBody = logpath.MaxOutputs

// outputsName is the file in the report folder that outputs are kept in.
const outputsName = "outputs"

// saveOutputs appends a JSON object of strings to the report folder's outputs
// file, where the step's own lines stand too.
func saveOutputs(dir string, r *http.Request) error {
	var outputs map[string]string
	if err := json.NewDecoder(r.Body).Decode(&outputs); err != nil {
		return ci.Errorf(ci.Invalid, "cannot read the outputs: send a JSON object of strings: %w", err)
	}
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(outputs)) {
		value := outputs[key]
		if key == "" || strings.ContainsAny(key, "=\r\n") || strings.Contains(key, "<<") {
			return ci.Errorf(ci.Invalid, "cannot set the output %q: a key must not contain =, << or line break", key)
		}
		end := "EOF"
		for strings.Contains(value, end) {
			end += "_"
		}
		entry := fmt.Sprintf("%s<<%s\n%s\n%s\n", key, end, value, end)
		// One invalid entry would make the file unusable, and fail the step only at its end.
		if _, err := logpath.ParseOutputs([]byte(entry)); err != nil && len(entry) <= logpath.MaxOutputs {
			return ci.Errorf(ci.Invalid, "cannot set the output %.64q: use letters, digits, '.', '_' and '-' in a key, and no NUL in a value", key)
		}
		text.WriteString(entry)
	}
	return appendOutputs(dir, text.String())
}

func appendOutputs(dir, text string) error {
	f, err := openOutputs(dir)
	if err != nil {
		return fmt.Errorf("cannot save the outputs: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	switch {
	case err != nil:
		return fmt.Errorf("cannot save the outputs: %w", err)
	case !info.Mode().IsRegular():
		return ci.Errorf(ci.Invalid, "cannot save the outputs: $SLIPWAY_REPORT_DIR/%s is not a regular file", outputsName)
	case info.Size()+int64(len(text)) > logpath.MaxOutputs:
		return ci.Errorf(ci.Invalid, "cannot save the outputs: they would be above %d bytes in all", logpath.MaxOutputs)
	}
	// The step may have written its last line without a newline.
	last := []byte{'\n'}
	if _, err := f.ReadAt(last, max(0, info.Size()-1)); err == nil && last[0] != '\n' {
		text = "\n" + text
	}
	if _, err := f.WriteString(text); err != nil {
		return fmt.Errorf("cannot save the outputs: %w", err)
	}
	return nil
}

// openOutputs opens the file of outputs. The folder is the step's: a link there would
// have this process write wherever on the host the step likes, a pipe would hold it.
func openOutputs(dir string) (*os.File, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	const flags = os.O_RDWR | os.O_APPEND | syscall.O_NONBLOCK
	f, err := root.OpenFile(outputsName, flags|os.O_CREATE|os.O_EXCL, 0o666)
	if errors.Is(err, fs.ErrExist) {
		// Not with O_CREATE: kernels refuse that on another user's file in such a folder.
		return root.OpenFile(outputsName, flags, 0)
	}
	if err != nil {
		return nil, err
	}
	if err := shared(f); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// shared lets the step, whatever user it is, write a file as well.
func shared(f *os.File) error { return f.Chmod(0o666) }

// saveReport replaces report.json, by rename, so that nobody reads half of it.
func saveReport(dir string, r *http.Request) error {
	raw, err := io.ReadAll(r.Body)
	if err != nil {
		return ci.Errorf(ci.Invalid, "cannot read the report: %w", err)
	}
	if _, err := logpath.ParseReport(raw); err != nil {
		return err
	}
	// The step may write the file too, whichever user it runs as.
	if err := atomicfile.WriteUnsynced(filepath.Join(dir, "report.json"), raw, 0o666); err != nil {
		return fmt.Errorf("cannot save the report: %w", err)
	}
	return nil
}
