//go:build e2e

package e2e

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// newCanary returns a value that occurs nowhere else on the machine.
func newCanary() string { return "canary-" + strings.ToLower(rand.Text()) }

// feed runs a command that reads a value from standard input.
func (f *fleet) feed(value string, args ...string) {
	f.t.Helper()
	cmd := f.command(args...)
	cmd.Stdin = strings.NewReader(value)
	if res := f.finish(cmd); res.code != 0 {
		f.t.Fatalf("%s", res)
	}
}

// filesWith lists the files below the directories that contain one of the values, plain or in
// base64, also after decompression.
func filesWith(t testing.TB, dirs []string, values ...string) (found []string) {
	t.Helper()
	z, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	if err != nil {
		t.Fatal(err)
	}
	defer z.Close()
	for _, dir := range dirs {
		_ = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
			if err != nil || !d.Type().IsRegular() {
				return nil //nolint:nilerr // it was deleted during the walk
			}
			data, _ := os.ReadFile(path)
			if z.Reset(bytes.NewReader(data)) == nil {
				plain, _ := io.ReadAll(z) // most files are not compressed
				data = append(data, plain...)
			}
			for _, v := range values {
				if bytes.Contains(data, []byte(v)) || bytes.Contains(data, []byte(base64.RawStdEncoding.EncodeToString([]byte(v[:len(v)/3*3])))) {
					found = append(found, path)
				}
			}
			return nil
		})
	}
	return found
}

// nowhere checks that the values are gone once the steps have finished: from the Raft log,
// the bucket, the agents' data and runtime directories, and the fleet's own logs.
func (f *fleet) nowhere(values ...string) {
	f.t.Helper()
	f.nothingLeft()
	var found []string
	defer func() {
		if len(found) > 0 {
			f.t.Logf("a secret is in %v", found)
		}
	}()
	f.eventually("no file contains a secret", func() bool {
		found = filesWith(f.t, []string{f.home, runtimeDir()}, values...)
		return len(found) == 0
	})
}

// leaky prints its secrets in every way that masking covers.
const leaky = `
    secrets:
      TOKEN: token
      KEY: { name: key, file: true }
    id_tokens: { JWT: vault }
    run: |
      echo "lengths ${#TOKEN} $(wc -l <"$KEY") $(echo "$JWT" | tr -cd . | wc -c)"
      echo "plain $TOKEN $JWT"
      printf 'split %s' "${TOKEN%??????????}"; sleep 0.5; echo "${TOKEN#"${TOKEN%??????????}"}"
      sed 's/^/key /' "$KEY"
      echo "base64 $(printf %s "$TOKEN" | base64)"
      base64 <"$KEY" >&2
      echo "copy=<$TOKEN>" >>"$SLIPWAY_REPORT_DIR/outputs"
      echo waiting
      while [ ! -e "$SLIPWAY_REPORT_DIR/go" ]; do sleep 0.05; done
      echo "{\"state\": \"failed\", \"message\": \"refused $TOKEN\"}" >"$SLIPWAY_REPORT_DIR/report.json"
`

// TestE2ESecretsInSteps: a container and a process get their secrets, and the values appear
// neither in what users see nor, after the run, in any file.
//
//test:suite e2e core core-user
//test:once
func TestE2ESecretsInSteps(t *testing.T) {
	t.Parallel()
	needs.Image(t, busybox)
	f := startFleet(t)
	token, line1, line2 := newCanary(), newCanary(), newCanary()
	f.feed(token, "secret", "set", "token")
	f.feed(line1+"\n"+line2+"\n", "secret", "set", "key")
	unprivileged := "slipway-test/user:" + strings.ToLower(rand.Text())
	buildImage(t, unprivileged, "USER 1234")

	for name, where := range map[string]string{"process": "executor: process", "container": "image: " + unprivileged} {
		r := f.submit("timeout: 3m\nsteps:\n  - id: s\n    " + where + leaky)
		f.awaitLog(r.ID+"/s", "waiting")
		want := fmt.Sprintf("lengths %d 2 2\nplain *** ***\nsplit ***\nkey ***\nkey ***\nbase64 ***\n", len(token))
		if live := strings.ReplaceAll(f.rawLog(r.ID+"/s"), "\n***\n***", ""); !strings.Contains(live, want) {
			t.Errorf("%s: the live log is\n%s", name, live)
		}
		if len(filesWith(t, []string{f.runtimeDir()}, token)) == 0 {
			t.Errorf("%s: the search does not find the secret of a running step", name)
		}
		if found := filesWith(t, []string{filepath.Join(f.DataDir, "agent", "journal")}, token); len(found) > 0 {
			t.Errorf("%s: the secret is in %v", name, found)
		}
		for _, id := range f.containers("label=io.slipway.attempt") {
			if config, _ := exec.Command("docker", "inspect", id).Output(); bytes.Contains(config, []byte(token)) {
				t.Errorf("%s: the engine has the secret", name)
			}
		}
		f.lift(filepath.Join(f.DataDir, "agent", "attempts", f.show(r.ID).step(t, "s").last(t).ID, "report", "go"))
		s := f.wait(r.ID).step(t, "s")
		if s.last(t).Message != "refused ***" || !strings.Contains(f.must("logs", r.ID+"/s").stdout, "output copy contains a secret") {
			t.Errorf("%s: %+v", name, s)
		}
		if status, _ := f.object(logPath(t, s.last(t)).Status()); !strings.Contains(string(status), "***") {
			t.Errorf("%s: status.json is %s", name, status)
		}
		if stored := f.rawLog(r.ID + "/s"); !strings.Contains(stored, "plain *** ***") || strings.Contains(stored, "canary") {
			t.Errorf("%s: the stored log is\n%s", name, stored)
		}
	}

	r := f.run(head + "steps: [{ id: s, secrets: [absent], run: 'touch " + f.path("ran") + "' }]")
	r.ends(t, r.ExitCode, "s=failed(secret_missing)")
	if _, err := os.Stat(f.path("ran")); err == nil || !strings.Contains(r.step(t, "s").Message, "absent") {
		t.Errorf("a step with a missing secret: %+v", r.step(t, "s"))
	}
	f.must("cluster", "snapshot", "save", f.path("snapshot"))
	f.nowhere(token, line1, line2)
}

// buildImage derives an image from busybox.
func buildImage(t testing.TB, name, instruction string) {
	t.Helper()
	cmd := exec.Command("docker", "build", "-q", "--no-cache", "--force-rm", "-t", name, "-")
	cmd.Stdin = strings.NewReader("FROM " + busybox + "\nLABEL test=" + rand.Text() + "\n" + instruction + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("cannot build %s: %v\n%s", name, err, out)
	}
	t.Cleanup(func() { _ = exec.Command("docker", "rmi", "-f", name).Run() })
}

// TestE2EMaskingSurvivesARestart kills the agent in the middle of a secret, and starts it while
// the coordinator does not answer. The secret was replaced in the meantime.
//
//test:suite e2e core core-user
//test:once
func TestE2EMaskingSurvivesARestart(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	token := newCanary()
	f.feed(token, "secret", "set", "token")
	dir := f.path("h1")
	f.kit(dir)
	h := f.host("h1", dir, true)
	r := f.submit(head + fmt.Sprintf(`
steps:
  - id: s
    tags: { host: h1 }
    retry: []
    secrets: { TOKEN: token }
    run: |
      printf 'before %%s' "${TOKEN%%??????????}"
      while [ ! -e %[1]s ]; do sleep 0.05; done
      echo "${TOKEN#"${TOKEN%%??????????}"} and $TOKEN"
      touch %[2]s
`, f.path("go"), f.path("printed")))
	f.awaitLog(r.ID+"/s", "before")
	f.feed("another value", "secret", "set", "token")
	h.end(syscall.SIGKILL)
	signal := func(sig syscall.Signal) {
		if err := f.proc.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	h.start(false)
	f.eventually("the agent has adopted the step", func() bool {
		log, _ := os.ReadFile(h.log)
		return bytes.Contains(log, []byte("attempts of the previous agent process"))
	})
	f.lift(f.path("go"))
	f.eventually("the step has printed", func() bool { _, err := os.Stat(f.path("printed")); return err == nil })
	if found := filesWith(t, []string{filepath.Join(dir, "attempts"), filepath.Join(dir, "journal")}, token[:12], token[len(token)-10:]); len(found) > 0 {
		t.Errorf("a part of the secret is in %v", found)
	}
	signal(syscall.SIGCONT)
	r = f.wait(r.ID)
	r.ends(t, 0, "s=passed")
	if log := f.rawLog(r.ID + "/s"); log != "before *** and ***\n" {
		t.Errorf("the log is %q", log)
	}
	f.nowhere(token)
}

// TestE2EShippedLogIsProtected: a step tries to replace and delete its first log chunk.
//
//test:once
func TestE2EShippedLogIsProtected(t *testing.T) {
	t.Parallel()
	needs.Program(t, "s3cmd")
	f := startFleet(t, noDocker())
	r := f.passes(head + `
steps:
  - id: s
    run: |
      host=${AWS_ENDPOINT_URL_S3#http://} chunk=$LOG_PATH/log/000001.ndjson.zst
      s3() { s3cmd -c /dev/null --host="$host" --host-bucket="$host" --no-ssl --region="$AWS_REGION" "$@" >/dev/null 2>&1; }
      echo original
      until s3 get --force "$chunk" before; do sleep 0.2; done
      echo forged >forged
      s3 put forged "$LOG_PATH/forged"
      s3 put forged "$chunk" || echo "put refused"
      s3 cp "$LOG_PATH/forged" "$chunk" || echo "copy refused"
      s3 put forged "$LOG_PATH/log/index.json" || echo "index refused"
      s3 del "$chunk" || echo "delete refused"
      s3 del --recursive "$LOG_PATH/log/" || echo "batch delete refused"
      s3 get "$chunk" after
      cmp before after
`)
	if log := f.rawLog(r.ID + "/s"); log != "original\nput refused\ncopy refused\nindex refused\ndelete refused\nbatch delete refused\n" {
		t.Errorf("the log is %q", log)
	}
}

// A value that a step has fetched is masked like a secret, also if the step adds it while its agent is down.
func TestE2EStepMask(t *testing.T) {
	t.Parallel()
	f := startFleet(t, noDocker())
	first, second := newCanary(), newCanary()
	vault := t.TempDir()
	for name, value := range map[string]string{"first": first, "second": second} {
		if err := os.WriteFile(filepath.Join(vault, name), []byte(value+"\n"), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	dir := f.path("h1")
	f.kit(dir)
	h := f.host("h1", dir, true)
	r := f.submit(head + fmt.Sprintf(`
steps:
  - id: s
    tags: { host: h1 }
    retry: []
    outputs: [password]
    soft_fail: true
    run: |
      echo unmasked
      slipway step mask </dev/null || echo refused
      A=$(cat %[1]s/first)
      echo "$A" | slipway step mask
      echo "before $A $(printf %%s "$A" | base64 -w0)"
      while [ ! -e %[2]s ]; do sleep 0.05; done
      B=$(cat %[1]s/second)
      printf %%s "$B" | slipway step mask
      touch %[3]s
      echo "password=$B" >>"$SLIPWAY_REPORT_DIR/outputs"
      slipway step annotate "the note has $A"
      echo "after $A $B"
  - id: next
    tags: { host: h1 }
    run: |
      echo "error: got ${STEP_S_PASSWORD-nothing}"; cat %[1]s/second | slipway step mask; echo "error: $(cat %[1]s/second)"; exit 1
`, vault, f.path("go"), f.path("masked")))
	f.awaitLog(r.ID+"/s", "before")
	h.end(syscall.SIGKILL)
	f.lift(f.path("go"))
	f.eventually("the step has masked the second value", func() bool { _, err := os.Stat(f.path("masked")); return err == nil })
	h.start(false)
	r = f.wait(r.ID)
	r.ends(t, 1, "s=soft_failed(reported_failure) next=failed(exit_code)")
	message := r.step(t, "s").last(t).Message
	if !strings.HasPrefix(message, "output password contains a secret") {
		t.Errorf("step s failed with %q", message)
	}
	for step, wants := range map[string][]string{
		"s":    {"unmasked\n", "the value is empty", "refused\n", "before *** ***", "after *** ***\n"},
		"next": {"error: got nothing\n", "error: ***\n"},
	} {
		for _, want := range wants {
			if log := f.rawLog(r.ID + "/" + step); !strings.Contains(log, want) {
				t.Errorf("the log of %s lacks %q:\n%s", step, want, log)
			}
		}
	}
	f.nowhere(first)
	f.nowhere(second)
}
