package demo

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"github.com/slipway-ci/slipway/cmd/slipway/runs/runview"
)

// chaosWorkflow has two builds at once and what follows them. Each step hashes
// what it prints, so that its log can be checked to the byte.
const chaosWorkflow = `name: chaos
timeout: 10m
steps:
  - id: api
    needs: []
    %[1]s
    outputs: [sha256]
    run: &build |
      %[2]s
  - id: web
    needs: []
    %[1]s
    outputs: [sha256]
    run: |
      %[2]s
  - id: soak
    needs: [api, web]
    %[3]s
    outputs: [sha256]
    run: |
      i=0
      while [ $i -lt 100 ]; do i=$((i+1)); echo "request $i was answered"; sleep 0.1; done | tee said.txt
      echo "sha256=$(sha256sum < said.txt | cut -d' ' -f1)" >> "$SLIPWAY_REPORT_DIR/outputs"
`

// dockerBuild builds an image of many layers, each of which takes a moment.
const dockerBuild = `{
        echo "FROM ` + chaosImage + `"
        for i in 1 2 3 4 5 6 7 8 9 10; do echo "RUN sleep 0.5 && echo layer $i of $SLIPWAY_STEP"; done
        echo "LABEL step=$SLIPWAY_STEP"
      } > Dockerfile
      docker build --no-cache -t slipway-demo/$SLIPWAY_STEP . 2>&1 | tee said.txt
      echo "sha256=$(sha256sum < said.txt | cut -d' ' -f1)" >> "$SLIPWAY_REPORT_DIR/outputs"`

const plainBuild = `i=0
      while [ $i -lt 100 ]; do i=$((i+1)); echo "Step $i/100 of $SLIPWAY_STEP"; sleep 0.1; done | tee said.txt
      echo "sha256=$(sha256sum < said.txt | cut -d' ' -f1)" >> "$SLIPWAY_REPORT_DIR/outputs"`

// submit starts the run and a client that follows it to its end.
func (d *chaosDemo) submit(ctx context.Context) error {
	d.title("Run two concurrent builds and then a test, while a client follows the logs")
	where, build, soak := "executor: process", plainBuild, "executor: process"
	if d.docker {
		where, build = "image: "+chaosImage+"\n    docker: host", dockerBuild
		soak = "image: slipway-demo/api:latest"
	}
	file := d.dir + "/chaos.yaml"
	text := strings.ReplaceAll(fmt.Sprintf(chaosWorkflow, where, build, soak), "&build ", "")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return err
	}
	seen, err := os.Create(d.dir + "/followed.log")
	if err != nil {
		return err
	}
	defer seen.Close()
	fmt.Fprintf(d.cli.Out, "%s\n", d.cli.Style(d.cli.Out).Dim("$ slipway run -f chaos.yaml --follow > followed.log &"))
	d.fleet = exec.Command(d.self, "run", "-f", file, "--follow") // waited for at the end
	d.fleet.Env, d.fleet.Dir, d.fleet.Stdout, d.fleet.Stderr = d.env, d.dir, seen, seen
	d.fleet.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGTERM}
	if err := d.fleet.Start(); err != nil {
		return err
	}
	if err := d.until(ctx, "the run to be created", func() (bool, error) {
		out, err := d.quietly(ctx, "runs", "ls", "-o", "name")
		d.run = strings.TrimSpace(string(out))
		return d.run != "", err
	}); err != nil {
		return err
	}
	return d.printed(ctx, "api", "Step 3/")
}

// printed waits until who follows the run has seen the text of a step.
func (d *chaosDemo) printed(ctx context.Context, step, text string) error {
	return d.until(ctx, step+" to print "+text, func() (bool, error) {
		seen, err := os.ReadFile(d.dir + "/followed.log")
		for line := range strings.Lines(string(seen)) {
			if strings.HasPrefix(line, step) && strings.Contains(line, text) {
				return true, nil
			}
		}
		return false, err
	})
}

// quietly is ask without the words of a client that waits for a member.
func (d *chaosDemo) quietly(ctx context.Context, args ...string) ([]byte, error) {
	cmd := exec.CommandContext(ctx, d.self, append([]string{"--quiet"}, args...)...)
	cmd.Env, cmd.Dir = d.env, d.dir
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("slipway %s: %w: %s", strings.Join(args, " "), err, bytes.TrimSpace(said.Bytes()))
	}
	return out, nil
}

// killLeader kills the leader, waits until another one takes a write, and
// brings the dead one back.
func (d *chaosDemo) killLeader(ctx context.Context) error {
	members, err := d.members(ctx)
	if err != nil {
		return err
	}
	for _, m := range members {
		p := d.coordinators[m.Node]
		if m.State != "leader" || p == nil {
			continue
		}
		d.title("kill -9 of the leader, " + p.name)
		begun := time.Now()
		if err := p.kill(); err != nil {
			return err
		}
		if err := d.until(ctx, "a write to be accepted", func() (bool, error) {
			_, err := d.quietly(ctx, "agent", "resume", "one")
			return err == nil, err
		}); err != nil {
			return err
		}
		d.row("leader killed", time.Since(begun), "until another member accepted a write")
		if err := p.start(); err != nil {
			return err
		}
		if _, err := p.told(ctx); err != nil {
			return err
		}
		return d.slipway(ctx, "cluster", "members")
	}
	return errors.New("no member reports that it is the leader")
}

// killAgent kills the agent that builds, and starts it again.
func (d *chaosDemo) killAgent(ctx context.Context) error {
	run, err := d.show(ctx, d.run)
	if err != nil {
		return err
	}
	step, err := runview.FindStep(run, "api")
	if err != nil {
		return err
	}
	if len(step.GetAttempts()) == 0 {
		return errors.New("the step api has no attempt")
	}
	p := d.agents[step.GetAttempts()[0].GetAgent()]
	if p == nil {
		return fmt.Errorf("the step api runs on the agent %q, which does not belong to the demo", step.GetAttempts()[0].GetAgent())
	}
	d.title("kill -9 of the agent that builds, " + p.name)
	if err := p.kill(); err != nil {
		return err
	}
	begun := time.Now()
	if err := p.start(); err != nil {
		return err
	}
	if _, err := p.told(ctx); err != nil {
		return err
	}
	d.row("agent killed", time.Since(begun), "from its restart until it adopted its step; the build kept running")
	return d.printed(ctx, "api", "Step 7/")
}

// killStore kills the S3 server, looks whether a log is followed all the same,
// and starts it again.
func (d *chaosDemo) killStore(ctx context.Context) error {
	d.title("kill -9 of the S3 server")
	begun := time.Now()
	if err := d.store.kill(); err != nil {
		return err
	}
	if err := d.printed(ctx, "api", "Step 9/"); err != nil {
		return err
	}
	if err := d.store.start(); err != nil {
		return err
	}
	if _, err := d.store.told(ctx); err != nil {
		return err
	}
	d.row("S3 killed", time.Since(begun), "unavailable this long; the builds continued and their logs stayed live")
	return nil
}

// killEngine kills the Docker engine under the container of the third step, which lives
// on. A docker build dies with the engine that makes it: its step would be lost, not
// failed, and pass at its second attempt, while here each shall pass at its first.
func (d *chaosDemo) killEngine(ctx context.Context) error {
	if err := d.printed(ctx, "soak", "request 20 "); err != nil || d.engine == nil {
		return err
	}
	d.title("kill -9 of dockerd, under the container of the test")
	begun := time.Now()
	if err := d.engine.kill(); err != nil {
		return err
	}
	if err := d.startEngine(ctx); err != nil {
		return err
	}
	d.row("dockerd killed", time.Since(begun), "until it responded again; the container kept running")
	return nil
}

// judge waits for the end and checks that nobody noticed.
func (d *chaosDemo) judge(ctx context.Context) error {
	d.title("Verify that no build was affected")
	if err := d.fleet.Wait(); err != nil {
		text, _ := os.ReadFile(d.dir + "/followed.log")
		return fmt.Errorf("the following client saw the run fail: %w\n%s", err, lastLines(string(text), 30))
	}
	run, err := d.show(ctx, d.run)
	if err != nil {
		return err
	}
	if err := d.slipway(ctx, "runs", "show", d.run); err != nil {
		return err
	}
	if n := attempts(run); n != 1 {
		return fmt.Errorf("a step took %d attempts, not one", n)
	}
	followed, err := os.ReadFile(d.dir + "/followed.log")
	if err != nil {
		return err
	}
	for _, s := range run.GetSteps() {
		log, err := d.quietly(ctx, "logs", d.run+"/"+s.GetId(), "--raw")
		if err != nil {
			return err
		}
		want := s.GetOutputs()["sha256"]
		if got := digest(log); got != want {
			return fmt.Errorf("the log of %s has the sha256 %s, the step printed %s", s.GetId(), got, want)
		}
		lines := bytes.Count(log, []byte("\n"))
		d.row("step "+s.GetId(), s.GetAttempts()[0].GetFinishedAt().AsTime().Sub(s.GetAttempts()[0].GetStartedAt().AsTime()),
			fmt.Sprintf("passed, 1 attempt, %d log lines, sha256 equal", lines))
	}
	for i := 1; i <= 100; i++ {
		if n := bytes.Count(followed, fmt.Appendf(nil, "request %d was answered\n", i)); n != 1 {
			return fmt.Errorf("the following client saw line %d of soak %d times", i, n)
		}
	}
	d.row("run --follow", 0, "every line once, exit code 0")
	return nil
}
