package supervisor

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/testsplit"
)

// serveSplit starts to answer the request of `slipway step split` once the step has left one.
// A restarted agent answers it again, with the same plan.
func (m *monitor) serveSplit() {
	if m.splitting {
		return
	}
	_, err := os.Lstat(filepath.Join(m.files.path, testsplit.RequestFile))
	if err != nil {
		return
	}
	m.splitting = true
	w, files := m.w, m.files
	mask := w.secrets.hasValues(&w.entry.Assignment.Step)
	m.tasks.Go("test split", func(ctx context.Context) {
		_ = w.sup.retryForever(ctx, "split the tests of attempt "+string(w.id), func() error { // it fails only when the step has ended
			answer, err := w.requestSplit(ctx, files, mask)
			if err != nil {
				return err
			}
			return files.writeJSON(testsplit.AnswerFile, answer)
		})
	})
}

// requestSplit forwards the step's request to a coordinator. It returns an error only if a retry may succeed.
func (w *worker) requestSplit(ctx context.Context, files *reportDir, mask bool) (testsplit.Answer, error) {
	request, err := files.readUpTo(testsplit.RequestFile, testsplit.MaxBytes)
	switch {
	case err != nil:
		return testsplit.Answer{Error: "the agent cannot read the list: " + err.Error()}, nil
	case w.sup.deps.SplitTests == nil:
		return testsplit.Answer{Error: "this agent cannot split tests"}, nil
	}
	if mask {
		err = w.secrets.await(ctx)
		if err != nil {
			return testsplit.Answer{}, err
		}
		request = w.secrets.testNames(request)
	}
	return w.sup.deps.SplitTests(ctx, w.id, request)
}

// testNames adds the masked names to an encoded testsplit.Request, because the coordinator stores and shows the list.
func (m *masking) testNames(request []byte) []byte {
	var req testsplit.Request
	err := json.Unmarshal(request, &req)
	if err != nil {
		return request // the coordinator refuses it
	}
	masker, lost := m.current()
	req.Masked = lost == nil
	req.Redacted = map[int]string{}
	for i, name := range req.Tests {
		masked := masker.String(name)
		if masked != name {
			req.Redacted[i] = masked
		}
	}
	request, _ = json.Marshal(req) // strings always encode
	return request
}

// writeJSON replaces a file for the step to read. It follows no link that the step has left.
func (d *reportDir) writeJSON(name string, value any) error {
	root, err := os.OpenRoot(d.path)
	if err != nil {
		return err
	}
	defer func() { _ = root.Close() }()
	temp := name + "." + id.New()
	f, err := root.OpenFile(temp, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	err = errors.Join(json.NewEncoder(f).Encode(value), f.Chmod(0o644), f.Close())
	if err == nil {
		err = root.Rename(temp, name)
	}
	if err != nil {
		_ = root.Remove(temp) // the directory is removed with the attempt
	}
	return err
}

// checkSplit fails an attempt that would pass although `slipway step split` has not succeeded.
// In a pipeline, the runner has then received no tests.
func (w *worker) checkSplit(o *Outcome, files *reportDir) {
	if o.State != ci.AttemptSucceeded {
		return
	}
	pending, _ := fs.Glob(os.DirFS(files.path), testsplit.PendingFiles) // fails only for an invalid pattern
	if len(pending) == 0 {
		return
	}
	o.State, o.Reason = ci.AttemptFailed, ci.ReasonTestSplit
	o.Message = "`slipway step split` did not succeed, so tests may not have run"
	w.log.Say("%s", o.Message)
}
