//go:build e2e

package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/forges/forge/forgetest"
	"github.com/slipway-ci/slipway/shared/base/needs"
)

// dockerClients is built by .ci/install/docker-clients.
const dockerClients = "slipway-test/docker-clients:latest"

// refusedFunc defines a shell function that ends the script unless a command exists and fails.
const refusedFunc = `refused() { code=0; "$@" || code=$?; case $code in 0 | 127) echo "not refused: $*"; exit 1; esac; }` + "\n"

// privateStep returns a step with a private engine. Its script finds BusyBox as the image "base".
func privateStep(id, keys, script string) string {
	script = "set -x\ndocker image inspect base >/dev/null 2>&1 || { docker load -qi /busybox.tar; docker tag " + busybox + " base; }\n" +
		refusedFunc +
		`await() { for i in $(seq 150); do "$@" && return; sleep 0.1; done; return 1; }` + "\n" + script
	return fmt.Sprintf("- { id: %s, image: %q, docker: private, %s run: %q }\n", id, dockerClients, keys, script)
}

func privateWorkflow(steps ...string) string {
	return "timeout: 2m\nsteps:\n" + strings.Join(steps, "")
}

// inSubtest returns the same fleet for a subtest.
func (f *fleet) inSubtest(t *testing.T) *fleet {
	copied := *f
	copied.t = t
	return &copied
}

// signal lets a step continue that waits for the file "go" in its workspace.
func (f *fleet) signal(run, step string) {
	f.t.Helper()
	m := regexp.MustCompile(`(?m)^waiting in (\S+)$`).FindStringSubmatch(f.rawLog(run + "/" + step))
	if m == nil {
		f.t.Fatalf("step %s does not wait", step)
	}
	if err := os.WriteFile(filepath.Join(m[1], "go"), nil, 0o644); err != nil {
		f.t.Fatal(err)
	}
}

const waitForSignal = "\necho \"waiting in $PWD\"\nset +x; until [ -e go ]; do sleep 0.1; done; set -x\n"

// awaitSignalPoint waits until a step has reached waitForSignal.
func (f *fleet) awaitSignalPoint(run, step string) {
	f.t.Helper()
	waiting := false
	defer func() {
		if !waiting {
			f.t.Log(f.allLogs(f.show(run)))
		}
	}()
	f.eventually("step "+step+" waits", func() bool {
		if f.show(run).Final {
			f.t.Fatal("the run has ended")
		}
		// The line can be the log's first, because stdout and the trace on stderr have separate pipes.
		waiting = strings.Contains("\n"+f.currentLog(run, step), "\nwaiting in /")
		return waiting
	})
}

func (f *fleet) awaitPass(run string) {
	f.t.Helper()
	if r := f.wait(run); r.State != "passed" {
		f.t.Fatalf("run %s %s\n%s", run, r.State, f.allLogs(r))
	}
}

// TestE2EPrivateEngines runs restricted tenants on one host.
//
//test:long
func TestE2EPrivateEngines(t *testing.T) {
	t.Parallel()
	needs.Root(t)
	needs.Image(t, dockerClients)
	f := startFleet(t)
	t.Cleanup(func() { f.stop() }) // which stops the engines
	f.offerImages(busybox, dockerClients)
	f.must("tenant", "create", "shop", "--restricted")
	f.must("tenant", "create", "blog", "--restricted")
	for _, part := range []struct {
		name string
		test func(*testing.T, *fleet)
	}{
		{"as on a laptop", privateClients},
		{"tenants", privateTenants},
		{"trust levels", privateTrustLevels},
		{"mounts", privateMounts},
		{"ports of processes", privateProcessPorts},
		{"limits", privateLimits},
		{"cancel", privateCancel},
		{"engine kill", privateEngineKill},
		{"disk cleanup", privateDiskCleanup},
	} {
		t.Run(part.name, func(t *testing.T) { part.test(t, f.inSubtest(t)) })
	}
	privateAgentKill(t, f)
	f.nothingLeft()
	engines := f.engineIDs()
	f.stop()
	if left := f.engineLeftovers(engines); len(left) > 0 {
		t.Errorf("after the fleet has stopped:\n%s", strings.Join(left, "\n"))
	}
}

func privateClients(t *testing.T, f *fleet) {
	res := f.do("run", "--tenant", "shop", "-f", f.workflow("steps:\n- { id: s, image: "+busybox+", docker: host, run: 'true' }\n"))
	if res.code == 0 || !strings.Contains(res.stderr, "docker: private") {
		t.Errorf("the refusal of docker: host does not name the alternative: %s", res)
	}
	const build = `
printf 'FROM base\nCOPY in /in\nRUN chown 1000:1000 /in && echo %s >>/in\n' "$name" >Dockerfile
$client build -q -t "$name" .
test "$($client run --rm "$name" sh -c 'stat -c %u /in; cat /in' | xargs)" = "1000 source $name"
`
	// Both steps use one container name and port 8080, and each must reach its own container.
	const ports = `
mkdir www; echo $SLIPWAY_STEP >www/index.html
$client run -d --name web -p 8080:80 -p 80 -v $PWD/www:/www:ro base httpd -f -h /www
get() { test "$(wget -qO- "$1")" = $SLIPWAY_STEP; }
await get http://localhost:8080
` + waitForSignal + `
get http://127.0.0.1:8080
for address in $($client port web 80); do get http://localhost:${address##*:}; done
$client rm -f web
refused get http://localhost:8080
`
	r := f.submit(privateWorkflow(
		privateStep("old", "cache: [{ path: /var/cache/tool, key: tool }, { path: vendor, key: vendor }],", `client=docker20
export DOCKER_BUILDKIT=0; echo source >in; name=classic`+build+`
export DOCKER_BUILDKIT=1; name=buildkit`+build+ports+`
echo 1 >/var/cache/tool/f; echo 2 >vendor/f
docker20 run --rm -v $PWD:/w -v /var/cache/tool:/c base sh -ec 'cat /c/f /w/vendor/f >/w/by-root; touch /w/by-user; chown 1000 /w/by-user'
test "$(xargs <by-root) $(stat -c %u by-root by-user | xargs)" = "1 2 0 1000"
(docker20 run --rm base nslookup -type=a slipway-$SLIPWAY_ATTEMPT_ID. || true) | grep -F "$(hostname -i)"
docker20 tag classic $SLIPWAY_REGISTRY/app:1; docker20 push -q $SLIPWAY_REGISTRY/app:1
docker20 rmi $SLIPWAY_REGISTRY/app:1; echo "FROM $SLIPWAY_REGISTRY/app:1" | docker20 build -q -
`),
		privateStep("new", "needs: [],", `client=docker
echo source >in; name=buildx`+build+ports+`
cat >compose.yaml <<END
services:
  web: { image: base, command: httpd -f -h /www, volumes: [./www:/www], ports: ["80:80"], stop_signal: SIGKILL }
  test: { image: base, command: "wget -qO- http://web", profiles: [test] }
END
docker compose up -d
await get http://localhost
test "$(docker compose run --rm -T test)" = new
test "$(docker run --rm --init --network host base wget -qO- http://127.0.0.1)" = new
# A port that the step itself uses fails one container, and not the next.
httpd -p 9090; refused docker run -d -p 9090:80 base sleep 6000
# Testcontainers' Ryuk mounts the socket.
mkdir tools; cp -r /usr/bin/docker20 /lib /lib64 tools
docker run --rm -v /var/run/docker.sock:/var/run/docker.sock -v $PWD/tools/lib:/lib -v $PWD/tools/lib64:/lib64 \
  -v $PWD/tools/docker20:/docker base /docker ps | grep httpd
`)), "--tenant", "shop")
	for _, step := range []string{"old", "new"} {
		f.awaitSignalPoint(r.ID, step)
	}
	f.signal(r.ID, "old")
	f.signal(r.ID, "new")
	f.awaitPass(r.ID)
	later := privateStep("later", "", engineIsClean+"for name in classic buildkit buildx; do refused docker image inspect $name; done")
	r = f.passes(privateWorkflow(later), "--tenant", "shop")
	if log := f.must("logs", r.ID+"/later").stdout; strings.Contains(log, "starting the private") {
		t.Errorf("ordinary use has stopped the engine:\n%s", log)
	}
}

// privateMounts: `docker cp` works with read-only binds, the engine gets no device, and files
// outside the workspace do not reach the next step.
func privateMounts(t *testing.T, f *fleet) {
	const cache = "cache: [{ path: /nodes, key: nodes, mode: shared }],"
	f.passes(privateWorkflow(
		fmt.Sprintf("- { id: plain, image: %s, %s run: 'mknod /nodes/null c 1 3' }\n", busybox, cache),
		privateStep("first", "needs: [plain], "+cache, `
refused mknod null c 1 3; refused ln /nodes/null null; refused mv /nodes/null null; test ! -c null
docker run --rm -i --privileged -v /nodes:/nodes -v $PWD:/w base sh -ex <<'END'
`+refusedFunc+`test -c /nodes/null
refused mount -o remount,bind,dev /nodes
refused cat /nodes/null
refused mknod /w/null c 1 3
END
cat >compose.yaml <<END
secrets: { step: { environment: SLIPWAY_STEP } }
services:
  app:
    image: base
    network_mode: none
    command: sh -c "touch /src/f /out/left; cat /run/secrets/step"
    secrets: [step]
    volumes: [./:/src:ro, /etc/hosts:/hosts:ro, /var/run/docker.sock:/docker.sock:ro, /tmp/out:/out]
END
test "$(docker compose run --rm -T app)" = first; test ! -e f
`),
		privateStep("next", "needs: [first],", `docker run --rm -v /tmp/out:/out base test ! -e /out/left`),
	), "--tenant", "blog")
}

// engineIsClean checks that earlier steps have left nothing but images.
const engineIsClean = `
test "$(docker system df -v --format '{{len .Containers}} {{len .Volumes}}')" = "0 0" # lists omit other attempts' objects
docker run --rm --network host base ip link >links; refused grep br- links
docker run --rm --pid host -v /:/host base sh -c 'ps; cat /proc/mounts' >engine
refused grep "sleep 6000" engine; test $(grep -c " /host/.*/agent/work/" engine) = 1
`

func privateTenants(t *testing.T, f *fleet) {
	marker := newCanary()
	for _, name := range []string{f.path(marker), f.path("data/agent/" + marker)} {
		if err := os.WriteFile(name, nil, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	cacheMount := `printf 'FROM base\nRUN --mount=type=cache,id=shared,target=/c %s\n' `
	shop := f.submit(privateWorkflow(privateStep("hold", "", `
touch `+marker+`
`+cacheMount+`'touch /c/`+marker+`' | docker build -q -t `+marker+` -
docker run -d --name `+marker+` -p 8080:80 -v `+marker+`:/www base sh -c 'touch /www/index.html /www/`+marker+`; httpd -f -h /www'
await wget -qO- http://$(hostname -i):8080
echo "address $(hostname -i)"`+waitForSignal)), "--tenant", "shop")
	f.awaitSignalPoint(shop.ID, "hold")
	address := regexp.MustCompile(`(?m)^address (\S+)$`).FindStringSubmatch(f.rawLog(shop.ID + "/hold"))[1]
	// The marker is split, so that the search does not find this script.
	f.passes(privateWorkflow(privateStep("look", "", `
marker=`+marker[:10]+`; marker=${marker}`+marker[10:]+`
{ docker images; docker ps -a; docker volume ls; } >listed 2>&1; refused grep $marker listed
`+cacheMount+`'test -z "$(ls /c)"' | docker build -q -
docker run --rm -i --privileged --network host --pid host -v /:/host -e marker=$marker -e workspace=$PWD base sh -ex <<'END'
`+refusedFunc+`test -e /host$workspace/listed
test -z "$(find /host -path /host/proc -prune -o -path /host/sys -prune -o -path /host/usr -prune -o -name $marker -print)"
test "$(ls /host`+f.path("data/agent")+` | xargs)" = "attempts work"
ps >/processes; grep dockerd /processes; refused grep httpd /processes
refused timeout 1 wget -qO- http://`+address+`:8080
refused mount -o remount,bind,rw /host/usr/bin
END
`)), "--tenant", "blog")
	f.signal(shop.ID, "hold")
	f.awaitPass(shop.ID)
}

// privateTrustLevels: a branch cannot change the images that a protected run builds from.
func privateTrustLevels(t *testing.T, f *fleet) {
	f.passes(privateWorkflow(privateStep("branch", "", "docker tag base from-branch")), "--tenant", "shop")
	f.must("tenant", "grant", "shop", "host_access") // for a repository at a local path
	defer f.must("tenant", "revoke", "shop", "host_access")
	origin := f.path("app.git")
	work := forgetest.NewClone(t, origin)
	work.Git("init", "--quiet", "--bare", "--initial-branch=main", origin)
	f.must("repo", "link", origin, "--poll", "1s", "--tenant", "shop")
	work.Commit("Add a workflow", map[string]string{
		".slipway/main.yaml": "name: main\non: { push: { branches: [main] } }\n" +
			privateWorkflow(privateStep("protected", "",
				"refused docker image inspect from-branch\ndocker run --rm -v $PWD:/w base ls /w/.slipway")),
	})
	work.Push("refs/heads/main")
	var run string
	f.eventually("the push has started a run", func() bool {
		run = strings.TrimSpace(f.must("runs", "ls", "--tenant", "shop", "--workflow", "main", "-o", "name").stdout)
		return run != ""
	})
	f.awaitPass(run)
	if log := f.must("logs", run+"/protected").stdout; !strings.Contains(log, "private Docker engine shop/protected") {
		t.Errorf("the run did not start an engine of its own:\n%s", log)
	}
}

func privateLimits(t *testing.T, f *fleet) {
	r := f.run(privateWorkflow(privateStep("memory", "resources: { memory: 256Mi, pids: 200, cpu: 1.5 },", `
eat() { echo "dd if=/dev/zero of=/dev/null bs=$1 count=1"; }
docker run --rm base $(eat 50M)
refused docker run --rm base $(eat 300M)
refused sh -c "printf 'FROM base\nRUN $(eat 300M)\n' | docker build -q -"
# A privileged container can leave its own control group and raise every limit that it sees.
escape='for g in $(find /host/sys/fs/cgroup -maxdepth 2 -name cgroup.procs); do echo $$ >$g; done 2>/dev/null
for f in $(find /host/sys/fs/cgroup -name memory.max -o -name pids.max); do echo max >$f; done 2>/dev/null
for f in $(find /host/sys/fs/cgroup -name "memory.*limit_in_bytes" | sort -r); do echo -1 >$f; done 2>/dev/null'
privileged="docker run --rm --privileged --cgroupns host -v /:/host base sh -c"
$privileged "$escape; $(eat 50M)"
refused $privileged "$escape; $(eat 900M)"
$privileged "$escape; (for i in \$(seq 1000); do sleep 60 & echo \$i; done) >/forks 2>&1; exec cat /forks" >forks
grep -x 100 forks; refused grep -x 500 forks
exit 42
`)), "--tenant", "blog")
	if s := r.step(t, "memory"); s.Reason != "oom" || !strings.HasSuffix(s.Message, "256 MiB, and a process was killed; exit code 42") {
		t.Errorf("containers beyond resources.memory: %+v\n%s", s, f.allLogs(r))
	}
	f.nothingLeft() // a concurrent step without a disk limit could account for the data
	// A build and a bind outside the workspace each stay below the limit.
	r = f.run(privateWorkflow(privateStep("disk", "resources: { disk: 30Mi }, cancel: { grace: 1s },",
		`docker run --rm -v /tmp/out:/out base dd if=/dev/zero of=/out/big bs=1M count=20
printf 'FROM base\nRUN dd if=/dev/zero of=/big bs=1M count=20 && sleep 6000\n' | docker build -q -`)), "--tenant", "blog")
	if s := r.step(t, "disk"); s.State != "failed" || s.Reason != "quota" || strings.Contains(s.Message, "shared") {
		t.Errorf("beyond resources.disk:\n%s", f.allLogs(r))
	}
}

// privateProcessPorts: process steps share the host's localhost, although each engine would choose the same ports.
func privateProcessPorts(t *testing.T, f *fleet) {
	archive := f.path("busybox.tar")
	docker(t, "save", "-o", archive, busybox)
	script := "docker load -qi " + archive + `
docker run -d --name one -p 80 ` + busybox + ` httpd -f -h /etc
docker run -d --name all -P --expose 80 ` + busybox + ` httpd -f -h /etc` + waitForSignal + `
for name in one all; do
  test $(curl -fsS --retry 5 --retry-all-errors localhost:$(docker port $name 80 | sed -n 1p | sed 's/.*://')/hostname) = $(docker exec $name hostname)
done`
	r := f.submit(privateWorkflow(fmt.Sprintf("- { id: web, shards: 2, executor: process, docker: private, run: %q }\n", script)))
	for _, step := range []string{"web-0", "web-1"} {
		f.awaitSignalPoint(r.ID, step)
	}
	f.signal(r.ID, "web-0")
	f.signal(r.ID, "web-1")
	f.awaitPass(r.ID)
}
