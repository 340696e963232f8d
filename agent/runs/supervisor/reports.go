package supervisor

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"slices"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/shared/runs/logpath"
)

// outputsName is the outputs file in a step's report directory.
const outputsName = "outputs"

// FileReport is a report file from the report directory. The agent also uploads it to the bucket.
type FileReport struct {
	Name string
	Data []byte
}

// reportDir reads a step's report directory. The step controls its contents, so links that leave the
// directory, pipes and oversized files are refused.
type reportDir struct {
	path    string
	secrets *masking
	seen    map[string]fileStamp
	bad     map[string]error // the reports that could not be read or parsed so far, by the path that the step knows
}

type fileStamp struct {
	at   time.Time
	size int64
}

func newReportDir(path string, secrets *masking) *reportDir {
	return &reportDir{path: path, secrets: secrets, seen: map[string]fileStamp{}, bad: map[string]error{}}
}

// create creates the directory, writable by any user of the step's image.
func (d *reportDir) create() error {
	if err := os.MkdirAll(d.path, 0o755); err != nil {
		return fmt.Errorf("cannot create the report directory: %w", err)
	}
	// MkdirAll is subject to the umask.
	if err := os.Chmod(d.path, 0o777|os.ModeSticky); err != nil {
		return fmt.Errorf("cannot open the report directory to the step: %w", err)
	}
	return nil
}

// poll returns the valid reports that have changed since the last poll. A file that does not parse may be
// partly written, and is read again when it changes.
func (d *reportDir) poll() []parsedReport {
	var found []parsedReport
	for _, name := range logpath.ReportNames {
		info, err := os.Lstat(d.path + "/" + name)
		if err != nil {
			continue
		}
		now := fileStamp{info.ModTime(), info.Size()}
		if d.seen[name] == now {
			continue
		}
		data, err := d.read(name)
		if err == nil {
			var r logpath.Report
			if r, data, err = d.secrets.report(data); err == nil {
				found = append(found, parsedReport{r, FileReport{name, data}})
			}
		}
		if !errors.Is(err, fs.ErrPermission) { // access can be granted without changing the size or time
			d.seen[name] = now
		}
		d.record("$SLIPWAY_REPORT_DIR/"+name, err)
	}
	return found
}

type parsedReport struct {
	logpath.Report
	file FileReport
}

// record notes the result of the latest attempt to read a report.
func (d *reportDir) record(path string, err error) {
	if err == nil {
		delete(d.bad, path)
		return
	}
	d.bad[path] = err
}

// problems lists the reports that never became readable.
func (d *reportDir) problems() []error {
	var all []error
	for _, path := range slices.Sorted(maps.Keys(d.bad)) {
		all = append(all, fmt.Errorf("%s is not used: %w", path, d.bad[path]))
	}
	return all
}

// outputs parses the outputs file. It returns nil if there is none.
func (d *reportDir) outputs() (map[string]string, error) {
	data, err := d.readUpTo(outputsName, logpath.MaxOutputs)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("cannot use outputs: %w", err)
	}
	return d.secrets.outputs(data)
}

func (d *reportDir) read(name string) ([]byte, error) { return d.readUpTo(name, logpath.MaxReport) }

func (d *reportDir) readUpTo(name string, limit int64) ([]byte, error) {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	f, err := root.OpenFile(name, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is not a regular file", name)
	}
	return io.ReadAll(io.LimitReader(f, limit+1)) // the extra byte lets the parser detect an oversized file
}
