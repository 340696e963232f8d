//go:build e2e

package e2e

import (
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"
)

// seedOnHost is seed for jobs on the host's engine, where a Dockerfile cannot name the cluster's registry.
func (f *actionsFleet) seedOnHost() {
	f.publishKinds(busybox)
	r := f.passes(actionsWorkflow(`
  seed:
    runs-on: ubuntu-latest
    outputs: { image: "${{ steps.push.outputs.image }}" }
    steps:
      - id: push
        run: |
          image=$SLIPWAY_REGISTRY/base:1
          printf 'FROM `+busybox+`\nLABEL run=%s\n' $SLIPWAY_RUN_ID | docker build -q -t $image -
          docker push -q $image; docker rmi $image
          echo "image=$image" >>$GITHUB_OUTPUT
          echo "pushed to ${SLIPWAY_REGISTRY%/*} ."
`), "--tenant", "shop")
	image := r.step(f.t, "seed").Outputs["image"]
	if image != shopBase {
		f.t.Errorf("the job's output names its image %q, which other hosts cannot pull", image)
	}
	_, rest, _ := strings.Cut(f.rawLog(r.ID+"/seed"), "pushed to ")
	registry, _, _ := strings.Cut(rest, " ")
	f.t.Cleanup(func() {
		names := strings.Fields(docker(f.t, "images", "--format", "{{.Repository}}:{{.Tag}}", registry+"/shop/*"))
		_ = exec.Command("docker", append([]string{"rmi"}, names...)...).Run() // a failed test may still use them
	})
}

// dockerOnHost publishes the port %[1]d, which is taken on the host. Its lists and prunes select the label
// %[2]s, which a container of the host has too. It leaves containers and root's private files behind.
const dockerOnHost = `
  job:
    runs-on: ubuntu-latest
    env: { IMAGE: ` + busybox + ` }
    timeout-minutes: 5
    steps:
      - name: Ports
        run: |
          docker network create $SLIPWAY_ATTEMPT_ID
          web=$(docker run -d --name web$SLIPWAY_ATTEMPT_ID --network $SLIPWAY_ATTEMPT_ID -p %[1]d:80 -v /data $IMAGE httpd -f -h /etc)
          until wget -qO- localhost:%[1]d/passwd; do sleep 0.1; done
          docker port $web 80 | grep ^127.0.0.1:
          docker run --rm --link web$SLIPWAY_ATTEMPT_ID:linked $IMAGE wget -qO- linked/passwd
          docker run --rm --network host $IMAGE wget -qO- localhost:%[1]d/passwd
          docker run -d -p %[1]d:80 $IMAGE sleep 600 2>&1 | grep "cannot publish port %[1]d/tcp"
      - name: UDP
        run: |
          docker run -d -p 5300:53/udp ` + actionsImage + ` node -e '
            const s = dgram.createSocket("udp4", (m, from) => s.send(m + "!", from.port, from.address)).bind(53)'
          node -e 'const s = dgram.createSocket("udp4", (m) => process.exit(m == "ping!" ? 0 : 1));
            setInterval(() => s.send("ping", 5300, "127.0.0.1"), 100)'
      - name: The job endpoint
        run: docker run --rm $IMAGE wget -O- $ACTIONS_RUNTIME_URL 2>&1 | grep 401
      - name: Clean-up commands
        run: |
          own=$(docker create -l %[2]s $IMAGE true)
          test "$(docker ps -aq --no-trunc -f label=%[2]s)" = $own
          docker container prune -f --filter label=%[2]s | grep $own
      - run: docker run --rm -v $PWD:/w $IMAGE sh -c 'umask 077; mkdir -p /w/private/dir; touch /w/private/dir/file'
      - run: $(command -v sudo) test -e private/dir/file
`

func actionsDockerOnHost(t *testing.T, f *actionsFleet) {
	taken, err := net.Listen("tcp", free(t))
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	label := "bystander=" + f.cluster
	bystander := docker(t, "create", "--label", label, busybox, "true")
	defer docker(t, "rm", bystander) // fails if the job has pruned it
	f.passes(actionsWorkflow(fmt.Sprintf(dockerOnHost, taken.Addr().(*net.TCPAddr).Port, label)), "--tenant", "shop")
}

// actionsImageUser runs a job whose image has a user that is neither root nor the agent's.
func actionsImageUser(t *testing.T, f *actionsFleet) {
	image := "slipway-e2e/runner:" + f.cluster
	container := docker(t, "create", actionsImage, "true")
	docker(t, "commit", "--change", "USER 1000", container, image)
	docker(t, "rm", container)
	defer docker(t, "rmi", "--force", image)
	f.must("actions", "runner", "set", "user", "--image", image, "--first")
	f.passes(actionsWorkflow(`
  job:
    runs-on: user
    timeout-minutes: 5
    services: { web: { image: `+shopBase+`, command: httpd -f -h /etc, ports: ["80:80"] } }
    steps:
      - run: test $(id -u) = 1000; until wget -q localhost/passwd; do sleep 0.1; done
      - { uses: "docker://`+shopBase+`", with: { args: grep root passwd } }
`), "--tenant", "shop")
}

// actionsWithoutHostAccess: a restricted tenant's job waits and says why, until the tenant gets host access.
func actionsWithoutHostAccess(t *testing.T, f *actionsFleet) {
	f.must("tenant", "create", "guests", "--restricted")
	r := f.submit(actionsWorkflow(" { job: { runs-on: ubuntu-latest, steps: [run: docker version] } }"), "--tenant", "guests")
	f.eventually("the job says why it waits", func() bool {
		return strings.Contains(f.do("step", "why", r.ID+"/job").stdout, "needs root; tenant guests has no access to the host's engine")
	})
	containers := f.containers("label=io.slipway.run=" + r.ID)
	if len(containers) > 0 {
		t.Errorf("the waiting job has the containers %q", containers)
	}
	f.must("tenant", "grant", "guests", "host_access")
	f.awaitPass(r.ID)
}
