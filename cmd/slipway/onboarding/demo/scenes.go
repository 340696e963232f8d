package demo

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/slipway-ci/slipway/cmd/slipway/base/cli"
	"github.com/slipway-ci/slipway/cmd/slipway/base/render"
	"github.com/slipway-ci/slipway/cmd/slipway/onboarding/dev"
	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/cluster/objectstore"
)

// params returns the parameters of a run, as NAME=VALUE.
func (d *demo) params(signoff string) []string {
	params := append([]string{"signoff=" + signoff}, d.project.params...)
	if !d.docker {
		return append(params, "executor=process")
	}
	if d.project.pushed() {
		return append(params, "image="+stepImage)
	}
	return append(params, "registry="+d.told.Registry)
}

// cold runs the workflow with nothing cached. The sign-off is missing,
// so the run fails.
func (d *demo) cold(ctx context.Context) error {
	d.title("Build " + d.project.title + " with empty caches; the step signoff fails on purpose")
	begun := time.Now()
	code, err := d.start(ctx, "missing", "Configure the build")
	if err != nil {
		return err
	}
	run, err := d.latest(ctx)
	if err != nil {
		return err
	}
	d.run = run.GetId()
	if code != cli.ExitFailed || stepState(run, "signoff") != "failed" || stepState(run, "test") != "passed" {
		return fmt.Errorf("expected only the step signoff to fail (exit code 1); the run ended as %s with code %d", run.GetState(), code)
	}
	d.row("run, cold", time.Since(begun), fmt.Sprintf("%s passed, stopped at signoff", countSteps(run, "passed")))
	return nil
}

// skipStep lets a person overrule the gate; the finished run goes on.
func (d *demo) skipStep(ctx context.Context) error {
	d.title("Skip the failed step; the steps that it blocked now run")
	begun := time.Now()
	if err := d.slipway(ctx, "step", "skip", d.run+"/signoff", "-m", "approved by the release manager"); err != nil {
		return err
	}
	if code, err := d.code(ctx, "runs", "watch", d.run, "--logs"); err != nil || code != cli.ExitOK {
		return fmt.Errorf("expected the run to pass after the skip; it ended with code %d (%w)", code, err)
	}
	d.row("step skipped", time.Since(begun), "the run passed; no finished step ran again")
	return d.slipway(ctx, "runs", "show", d.run)
}

// fetchArtifact gets the binary that the run built.
func (d *demo) fetchArtifact(ctx context.Context) error {
	d.title("Download an artifact and run it")
	begun := time.Now()
	if err := d.slipway(ctx, "artifact", "ls", d.run); err != nil {
		return err
	}
	to := filepath.Join(d.dir, "artifact")
	if err := d.slipway(ctx, "artifact", "get", d.run+"/build", d.project.binary, "--to", to); err != nil {
		return err
	}
	if err := os.Chmod(to, 0o755); err != nil {
		return err
	}
	out, err := exec.CommandContext(ctx, to, "version").Output()
	if err != nil {
		return fmt.Errorf("the fetched binary does not run: %w", err)
	}
	fmt.Fprintf(d.cli.Out, "the downloaded binary prints: %s", out)
	d.row("artifact", time.Since(begun), strings.TrimSpace(string(out)))
	return nil
}

// showStatus reads the status object from the bucket, over the S3 protocol.
func (d *demo) showStatus(ctx context.Context) error {
	d.title("Read the step's status from S3, at its LOG_PATH")
	run, err := d.latest(ctx)
	if err != nil {
		return err
	}
	step, err := runview.FindStep(run, "build")
	if err != nil {
		return err
	}
	place := step.GetAttempts()[0].GetLogPath()
	secrets, err := dev.ReadSecrets(d.told.DataDir)
	if err != nil {
		return err
	}
	bucket, err := objectstore.Open(ctx, objectstore.Config{
		Endpoint: d.told.S3Endpoint, Region: dev.Region, Bucket: d.told.Bucket, PathStyle: true,
		AccessKey: secrets.AccessKey, SecretKey: secrets.SecretKey,
	})
	if err != nil {
		return err
	}
	key := strings.TrimPrefix(place, "s3://"+d.told.Bucket+"/") + "/status.json"
	body, err := bucket.Get(ctx, key, 0, -1)
	if err != nil {
		return err
	}
	defer body.Close()
	raw, err := io.ReadAll(body)
	if err != nil {
		return err
	}
	var status map[string]any
	if err := json.Unmarshal(raw, &status); err != nil {
		return fmt.Errorf("the status object is not JSON: %w", err)
	}
	pretty, err := json.MarshalIndent(status, "", "  ")
	if err != nil {
		return err
	}
	fmt.Fprintf(d.cli.Out, "%s/status.json\n%s\n", place, pretty)
	d.row("status in S3", 0, fmt.Sprintf("state %v, %d artifact(s)", status["state"], len(step.GetAttempts()[0].GetArtifacts())))
	return nil
}

// retryStep runs one step of the finished run again, alone.
func (d *demo) retryStep(ctx context.Context) error {
	d.title("Retry one step of the finished run with a different parameter")
	before, err := d.latest(ctx)
	if err != nil {
		return err
	}
	begun := time.Now()
	code, err := d.code(ctx, "step", "retry", d.run+"/"+d.project.retryStep, "--param", d.project.retryParam, "--follow")
	if err != nil || code != cli.ExitOK {
		return fmt.Errorf("expected the step to pass again; it ended with code %d (%w)", code, err)
	}
	after, err := d.latest(ctx)
	if err != nil {
		return err
	}
	for i, s := range after.GetSteps() {
		grown := len(s.GetAttempts()) - len(before.GetSteps()[i].GetAttempts())
		if want := s.GetId() == d.project.retryStep; (want && grown != 1) || (!want && grown != 0 && !s.GetFinally()) {
			return fmt.Errorf("retrying %s started %d attempts of %s", d.project.retryStep, grown, s.GetId())
		}
	}
	d.row("step retried", time.Since(begun), "only "+d.project.retryStep+" ran, as its second attempt")
	return nil
}

// warm runs the workflow again with the caches that the first run left.
func (d *demo) warm(ctx context.Context) error {
	d.title("Run the workflow again, signed off, with warm caches")
	begun := time.Now()
	code, err := d.start(ctx, "given", "Sign off the release")
	if err != nil || code != cli.ExitOK {
		return fmt.Errorf("expected the second run to pass; it ended with code %d (%w)", code, err)
	}
	warm := time.Since(begun)
	first, err := d.show(ctx, d.run)
	if err != nil {
		return err
	}
	last, err := d.latest(ctx)
	if err != nil {
		return err
	}
	cold, hot := busy(first), busy(last)
	d.row("run, warm", warm, fmt.Sprintf("its steps took %s, %s when cold: %.1f times faster", render.Duration(hot), render.Duration(cold), cold.Seconds()/max(hot.Seconds(), 0.001)))
	return nil
}

// busy sums up how long the first attempt of each step of both runs took.
func busy(run *pb.Run) time.Duration {
	var sum time.Duration
	for _, s := range run.GetSteps() {
		if as := s.GetAttempts(); len(as) > 0 && as[0].GetStartedAt() != nil && as[0].GetFinishedAt() != nil {
			sum += as[0].GetFinishedAt().AsTime().Sub(as[0].GetStartedAt().AsTime())
		}
	}
	return sum
}

func (d *demo) showAudit(ctx context.Context) error {
	d.title("Show the audit log")
	return d.slipway(ctx, "audit", "ls")
}

// latest returns the last run of the project's workflow.
func (d *demo) latest(ctx context.Context) (*pb.Run, error) {
	if d.pushedRunID != "" { // a verification run may be newer
		return d.show(ctx, d.pushedRunID)
	}
	out, err := d.ask(ctx, "runs", "ls", "--limit", "1", "-o", "name")
	if err != nil {
		return nil, err
	}
	return d.show(ctx, strings.TrimSpace(string(out)))
}

func (d *demo) show(ctx context.Context, id string) (*pb.Run, error) {
	out, err := d.ask(ctx, "runs", "show", id, "-o", "json")
	if err != nil {
		return nil, err
	}
	run := &pb.Run{}
	if err := protojson.Unmarshal(out, run); err != nil {
		return nil, fmt.Errorf("cannot read the run: %w", err)
	}
	return run, nil
}

func stepState(run *pb.Run, id string) string {
	if s, err := runview.FindStep(run, id); err == nil {
		return s.GetState()
	}
	return ""
}

func countSteps(run *pb.Run, state string) string {
	n := 0
	for _, s := range run.GetSteps() {
		if s.GetState() == state {
			n++
		}
	}
	return fmt.Sprintf("%d steps", n)
}

// cleanUp stops the fleet and deletes what the demo made: folders, and the
// images that were not there before.
func (d *demo) cleanUp() error {
	var errs []error
	if d.fleet != nil && d.fleet.Process != nil {
		if err := d.fleet.Process.Signal(syscall.SIGINT); err == nil {
			if err := d.fleet.Wait(); err != nil {
				exit, isExit := errors.AsType[*exec.ExitError](err)
				if !isExit || exit.ExitCode() != cli.ExitInterrupted {
					errs = append(errs, fmt.Errorf("the fleet did not shut down cleanly: %w", err))
				}
			}
		}
	}
	prefixes := d.imagePrefixes()
	if d.dir != "" {
		errs = append(errs, os.RemoveAll(d.dir))
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, ref := range slices.Sorted(maps.Keys(dockerImages(ctx))) {
		mine := slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(ref, prefix) })
		if d.docker && mine && !d.images[ref] {
			if out, err := exec.CommandContext(ctx, "docker", "image", "rm", ref).CombinedOutput(); err != nil && dockerImages(ctx)[ref] {
				errs = append(errs, fmt.Errorf("cannot remove the image %s: %s", ref, out))
			}
		}
	}
	return errors.Join(errs...)
}

// imagePrefixes returns how the names of the demo's images start in the host's engine.
func (d *demo) imagePrefixes() []string {
	prefixes := []string{"slipway-demo/"}
	if d.told.Registry == "" {
		return prefixes
	}
	// The engine knows the cluster's images by the address of the agent's registry endpoint.
	var endpoint struct{ Port int }
	if raw, err := os.ReadFile(filepath.Join(d.told.DataDir, "agent", "registry.json")); err == nil && json.Unmarshal(raw, &endpoint) == nil {
		prefixes = append(prefixes, fmt.Sprintf("127.0.0.1:%d/", endpoint.Port))
	}
	return append(prefixes, d.told.Registry+"/")
}

// dockerImages lists the engine's images by name and by digest; none without an engine.
func dockerImages(ctx context.Context) map[string]bool {
	found := map[string]bool{}
	for _, format := range []string{"{{.Repository}}:{{.Tag}}", "{{.Repository}}@{{.Digest}}"} {
		out, err := exec.CommandContext(ctx, "docker", "image", "ls", "--digests", "--format", format).Output()
		if err != nil {
			return found
		}
		for ref := range strings.FieldsSeq(string(out)) {
			if !strings.Contains(ref, "<none>") {
				found[ref] = true
			}
		}
	}
	return found
}
