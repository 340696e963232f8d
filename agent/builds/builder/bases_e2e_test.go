//go:build e2e && linux

package builder

import (
	"net/http"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/builds/buildjob"
	"github.com/slipway-ci/slipway/shared/ci"
)

// baseBed has a host that builds from images in another registry, and one that publishes them there.
type baseBed struct {
	host, publisher *testHost
	registry        *testRegistry
}

//test:long
func TestE2EBuilderBases(t *testing.T) {
	cluster := newTestRegistry()
	other := newTestRegistry()
	b := baseBed{host: startHost(t, cluster, other), publisher: startHost(t, cluster, other), registry: other}
	t.Run("outage", b.testOutage)
	t.Run("trust levels", b.testTrustLevels)
	t.Run("leftover tag", b.testLeftoverTag)
	t.Run("frontend", b.testFrontend)
	t.Run("refused connection", b.testRefusedConnection) // last, because the registry stays down
}

func privateJob(t *testing.T, dockerfile string) buildjob.Job {
	job := newJob(t, map[string]string{"Dockerfile": dockerfile})
	job.PrivateEngine = true
	job.Logins = append(job.Logins, ci.RegistryLogin{Registry: external, Username: "robot", Password: "right"})
	return job
}

// publish pushes an image with a text in /version, and returns its name and digest.
func (b baseBed) publish(t *testing.T, repository, version string, more ...string) (name, digest string) {
	name = external + "/" + repository + ":1"
	job := privateJob(t, from+"COPY version /\n"+strings.Join(more, "\n"))
	job.PrivateEngine = false
	job.Build.Push = []string{name}
	writeFiles(t, job.Workspace, map[string]string{"version": version})
	_, digest, _ = strings.Cut(b.publisher.build(t, job).ref(), "@")
	return name, digest
}

func (b baseBed) answer(t *testing.T, status int32) {
	b.registry.status.Store(status)
	t.Cleanup(func() { b.registry.status.Store(0) })
}

// want builds a job with a new context, and checks the output of a script in the image.
func (b baseBed) want(t *testing.T, job buildjob.Job, script, want string) result {
	t.Helper()
	writeFiles(t, job.Workspace, map[string]string{"change": t.Name()})
	r := b.host.build(t, job)
	got := b.host.sh(t, r, script)
	if got != want {
		t.Errorf("the image has %q, want %q\n%s", got, want, r.log)
	}
	return r
}

func (b baseBed) testOutage(t *testing.T) {
	first, digest := b.publish(t, "from", "a")
	copied, _ := b.publish(t, "copied", "b")
	mounted, mountedDigest := b.publish(t, "mounted", "c")
	job := privateJob(t, "FROM "+external+"/unused\nFROM "+first+"\nCOPY change /\nCOPY --from="+copied+" /version /b\n"+
		"RUN --mount=from="+mounted+"@"+mountedDigest+",target=/m cp /m/version /c\n")
	bases := b.want(t, job, "cat /version /b /c", "abc").outputs[ci.BuildOutputBases]
	if strings.Count(bases, "@sha256:") != 3 || !strings.Contains(bases, digest) {
		t.Errorf("the bases are %s", bases)
	}
	b.host.docker(t, "builder", "prune", "-af")
	for _, status := range []int32{http.StatusInternalServerError, http.StatusServiceUnavailable, http.StatusTooManyRequests} {
		t.Run(http.StatusText(int(status)), func(t *testing.T) {
			b.answer(t, status)
			job.PrivateEngine = status != http.StatusInternalServerError
			r := b.want(t, job, "cat /version /b /c", "abc")
			warned := strings.Contains(r.log, "retrying") && strings.Contains(r.log, "last recorded digest "+digest)
			if !warned || r.outputs[ci.BuildOutputBases] != bases {
				t.Errorf("built from %s\n%s", r.outputs[ci.BuildOutputBases], r.log)
			}
		})
	}
	for status, want := range map[int32]string{http.StatusUnauthorized: "registry_auth", http.StatusNotFound: "Dockerfile:"} {
		t.Run(http.StatusText(int(status)), func(t *testing.T) {
			b.answer(t, status)
			for _, job.PrivateEngine = range []bool{true, false} {
				r := b.host.try(t, job)
				if r.err == nil || !strings.Contains(r.err.Error(), want) || strings.Contains(r.log, "retrying") {
					t.Errorf("got %v, want %s\n%s", r.err, want, r.log)
				}
			}
		})
	}
}

func (b baseBed) testTrustLevels(t *testing.T) {
	name, _ := b.publish(t, "trust", "old")
	member := privateJob(t, "FROM "+name+"\nCOPY change /\n")
	member.PrivateEngine = false // only the host's engine is shared
	protected := member
	protected.Trust = ci.TrustProtected
	b.want(t, member, "cat /version", "old")
	b.want(t, protected, "cat /version", "old")
	b.publish(t, "trust", "new")
	b.want(t, member, "cat /version", "new")
	b.answer(t, http.StatusBadGateway)
	b.want(t, protected, "cat /version", "old")
	b.want(t, member, "cat /version", "new")
}

func (b baseBed) testLeftoverTag(t *testing.T) {
	name, _ := b.publish(t, "leftover", "published")
	b.host.docker(t, "tag", busybox, name)
	job := privateJob(t, "FROM "+name+"\nCOPY --from="+name+" /version /copy\n")
	b.want(t, job, "cat /version /copy", "publishedpublished")
	b.host.docker(t, "run", "--rm", "--network=none", name, "test", "!", "-e", "/version") // the other run keeps its tag

	b.host.docker(t, "tag", busybox, external+"/unpublished")
	r := b.host.try(t, privateJob(t, "FROM "+external+"/unpublished\n"))
	if r.err == nil {
		t.Errorf("an unpublished tag was a base\n%s", r.log)
	}
	b.answer(t, http.StatusServiceUnavailable)
	b.want(t, job, "cat /version /copy", "publishedpublished")
}

// The frontend only shows that it has started, so each build fails.
func (b baseBed) testFrontend(t *testing.T) {
	name, _ := b.publish(t, "frontend", "42", `ENTRYPOINT ["/bin/sh", "-c", "exit $(cat /version)"]`)
	b.host.docker(t, "tag", busybox, name)
	for _, status := range []int32{0, http.StatusServiceUnavailable} {
		b.answer(t, status)
		r := b.host.try(t, privateJob(t, "# syntax="+name+"\nFROM scratch\n"))
		if r.err == nil || !strings.Contains(r.err.Error(), "exit code: 42") {
			t.Errorf("status %d: the published frontend did not run: %v\n%s", status, r.err, r.log)
		}
	}
}

func (b baseBed) testRefusedConnection(t *testing.T) {
	name, _ := b.publish(t, "refused", "d")
	job := privateJob(t, "FROM "+name+"\nRUN cp /version /copy\n")
	b.want(t, job, "cat /copy", "d")
	b.host.servers[external].Close()
	job.NoCache = true
	b.want(t, job, "cat /copy", "d")
}
