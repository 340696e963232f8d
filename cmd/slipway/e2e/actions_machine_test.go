//go:build e2e

package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/ci"
)

// actionsMachine: jobs share no image or container name, and their containers see their /tmp and home.
func actionsMachine(t *testing.T, f *actionsFleet) {
	const image = "slipway-test/actions-home:latest"
	build := exec.Command("docker", "build", "--quiet", "--network=none", "--tag", image, "-")
	build.Stdin = strings.NewReader("FROM " + actionsImage + `
RUN echo runner:x:1001:1001::/home/runner:/bin/sh >>/etc/passwd && mkdir -p /home/runner/.m2 && \
  echo image >/home/runner/.m2/settings && chown -R 1001:1001 /home/runner
USER runner`)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	f.offerImages(image)
	f.must("actions", "runner", "set", "user", "--image", image, "--first")
	r := f.submit(actionsWorkflow(`
  job:
    strategy: { matrix: { name: [root, user] } }
    runs-on: ${{ matrix.name }}
    env: { NAME: "${{ matrix.name }}" }
    steps:
      - run: |
          printf 'FROM `+shopBase+`\nENV BUILT=%s\n' $NAME | docker build -q -t app:test -
          mkdir -p /tmp/in ~/.m2; echo $NAME >/tmp/in/file; echo $NAME >>~/.m2/settings
      - run: '`+awaitSignal+`'
      - run: |
          docker run --name app -v /tmp/in:/in -v ~/.m2:/m2 -v ~:/h app:test sh -c 'echo saw $BUILT $(cat /in/file /m2/settings) >/h/out'
          cat ~/out
  later:
    needs: job
    runs-on: root
    steps: [{ run: '! docker image inspect app:test && test ! -e /tmp/in && test ! -e ~/out' }]
`), "--tenant", "shop")
	want := map[string]string{"job-root": "saw root root root\n", "job-user": "saw user user image user\n"}
	for job := range want {
		f.awaitSignalPoint(r.ID, job)
	}
	for job := range want {
		f.signal(r.ID, job)
	}
	f.awaitPass(r.ID)
	for job, line := range want {
		if log := f.rawLog(r.ID + "/" + job); !strings.Contains(log, line) {
			t.Errorf("the log of %s lacks %q:\n%s", job, line, log)
		}
	}
}

// actionsNetwork: a job and its containers reach each other as on one machine. The job gains no privilege by that.
func actionsNetwork(t *testing.T, f *actionsFleet) {
	r := f.submit(actionsWorkflow(`
  job:
    strategy: { matrix: { name: [one, two] } }
    runs-on: ubuntu-latest
    timeout-minutes: 10
    env: { NAME: "${{ matrix.name }}", IMAGE: `+shopBase+` }
    steps:
      - run: echo $NAME >index.html; httpd -p 8081; echo '# changed by a job' | tee -a /etc/hosts /etc/resolv.conf
      - run: '`+awaitSignal+`'
      - run: |
          `+refusedFunc+`          docker run --rm --network host $IMAGE wget -qO- 127.0.0.1:8081 | grep -x $NAME
          docker run --rm --add-host machine:host-gateway $IMAGE wget -qO- machine:8081 | grep -x $NAME
          docker run -d --network host -v $PWD:/www $IMAGE httpd -f -p 8082 -h /www
          docker run -d --name web -p 8083:80 -v $PWD:/www $IMAGE httpd -f -h /www
          for address in localhost:8082 localhost:8083 $(hostname):8083 $(docker exec web hostname -i); do
            until wget -qO- $address | grep -x $NAME; do sleep 0.1; done
          done
          wget -O- `+ci.RegistryHost+`/v2/ 2>&1 | grep 401
          refused ip link set eth0 mtu 1300
  later:
    needs: job
    runs-on: ubuntu-latest
    steps:
      - name: No change of an earlier job is in the files of the network
        run: '! grep changed /etc/hosts /etc/resolv.conf'
      - name: No socket of an earlier job occupies a port
        run: netstat -tan >sockets; ! grep -E ':808[123] ' sockets
`), "--tenant", "shop")
	f.awaitSignalPoint(r.ID, "job-one")
	f.awaitSignalPoint(r.ID, "job-two")
	var anchors []string // idle engines have one too
	for _, job := range f.containers("label=io.slipway.run=" + r.ID) {
		anchor := strings.TrimPrefix(docker(t, "inspect", "--format", "{{.HostConfig.NetworkMode}}", job), "container:")
		anchors = append(anchors, f.containers("name=^slipway-engine-.*-job$", "id="+anchor)...)
	}
	if len(anchors) != 2 || anchors[0] == anchors[1] {
		t.Errorf("the anchors are %q", anchors)
	}
	for _, anchor := range anchors {
		pid := docker(t, "inspect", "--format", "{{.State.Pid}}", anchor)
		status, err := os.ReadFile("/proc/" + pid + "/status")
		if !strings.Contains(string(status), "CapPrm:\t0000000000000000") {
			t.Errorf("an anchor has kept capabilities: %s %v", status, err)
		}
	}
	f.signal(r.ID, "job-one")
	f.signal(r.ID, "job-two")
	f.awaitPass(r.ID)
}

// actionsFiles: an action moves a download to any directory and starts another Node.js, also in a container
// without glibc. That container has the image's tool cache.
func actionsFiles(t *testing.T, f *actionsFleet) {
	const image = "slipway-test/actions-tools:latest"
	build := exec.Command("docker", "build", "--quiet", "--network=none", "--tag", image, "-")
	build.Stdin = strings.NewReader("FROM " + actionsImage + `
RUN mkdir -p /opt/hostedtoolcache/tool && cd /opt/hostedtoolcache/tool && cp /bin/busybox . && ln -s busybox true`)
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	f.offerImages(image)
	f.must("actions", "runner", "set", "tools", "--image", image, "--first")
	f.publish("acme/install", map[string]string{"action.yml": "runs: { using: node20, main: main.mjs }", "main.mjs": `
import fs, { renameSync } from "fs";
import assert from "assert";
import { promisify } from "util";
import { execFileSync } from "child_process";
const { HOME, RUNNER_TEMP, RUNNER_TOOL_CACHE } = process.env, download = RUNNER_TEMP + "/download";
for (const dir of [HOME, "/tmp", RUNNER_TOOL_CACHE, "/usr/bin"]) {
  for (const [i, move] of [renameSync, promisify(fs.rename), fs.promises.rename].entries()) {
    fs.mkdirSync(download);
    fs.writeFileSync(download + "/tool", "#!/bin/sh\necho ran", { mode: 0o755 });
    fs.symlinkSync("tool", download + "/link");
    if (i > 0) await assert.rejects(async () => move(download, dir + "/moved0"), /ENOTEMPTY|EEXIST/);
    await move(download, dir + "/moved" + i);
    assert.equal(execFileSync(dir + "/moved" + i + "/link"), "ran\n");
  }
}
assert.equal(execFileSync(process.execPath, ["-p", "process.execPath"]), process.execPath + "\n");`}, "v1")
	f.passes(actionsWorkflow(`
  plain:
    runs-on: tools
    steps:
      - uses: acme/install@v1
      - run: touch ~/file; ln ~/file .; ln ~/file $RUNNER_TEMP; test -e ~root/file
  boxed:
    runs-on: tools
    container: `+shopBase+`
    steps:
      - parallel: [uses: acme/install@v1, uses: acme/kinds/js@v1, run: $RUNNER_TOOL_CACHE/tool/true]
`), "--tenant", "shop")
}
