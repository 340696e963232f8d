package instance

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/atomicfile"
	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

func TestNestedIn(t *testing.T) {
	t.Parallel()
	volumes := map[string]string{"/db": "outer", "/db/wal": "inner"}
	got := nestedIn(volumes, []string{"/db/wal/a/b", "db/data/", "/db/data", "/db", "/db/wal/", "/dbx/data", "/db/../etc", "/"})
	if want := "[{/db/data outer data} {/db/wal/a/b inner a/b}]"; fmt.Sprint(got) != want {
		t.Errorf("got %v, want %s", got, want)
	}
}

func stateful(image, user, volume string) service.Assignment {
	a := withVolume(assignment(""), volume, false)
	a.Image, a.Config.User, a.Config.Command = image, user, []string{"sleep", "600"}
	return a
}

// replace stops one instance and starts another, and returns that one's warnings.
func (h *host) replace(old, next service.Assignment) string {
	h.t.Helper()
	h.assign(wanting(old, service.WantStop))
	h.await(old, service.StateStopped, "")
	h.assign(next)
	return h.await(next, service.StateHealthy, "").Warnings
}

func TestImageVolumesAreOnTheVolume(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	const fill = "mkdir -p /data/db; echo seed >/data/db/seed; chown -R 7:8 /data/db; chmod 750 /data/db"
	image := derive(t, fill, "VOLUME /data/db /data/a/b /cache")
	for name, change := range map[string]func(*Config){
		"engine":    func(*Config) {},
		"directory": func(c *Config) { c.VolumeDir, c.RemoveAll = filepath.Join(c.Dir, "volumes"), os.RemoveAll },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, volume := newHost(t, change), id.New()
			first, plain := stateful(image, "", volume), stateful(busybox, "", volume)
			h.assign(first)
			warnings := h.await(first, service.StateHealthy, "").Warnings
			if !strings.Contains(warnings, "VOLUME /cache,") || strings.Contains(warnings, "/data") {
				t.Errorf("warnings: %s", warnings)
			}
			if got := h.sh(first, "echo 1 >/data/db/t; echo 2 >/data/a/b/t; cat /data/db/seed; stat -c %u:%g:%a /data/db"); got != "seed 7:8:750" {
				t.Errorf("a new volume has %s", got)
			}
			cache := h.anonymousVolume(first, "/cache")
			h.replace(first, plain)
			h.docker("volume", "rm", cache)
			// The last command lets a test that is not root delete the directory.
			if got := h.sh(plain, "cat /data/db/t /data/a/b/t; rm -r /data/*"); got != "1 2" {
				t.Errorf("the volume has %q", got)
			}
		})
	}
}

func (h *host) anonymousVolume(a service.Assignment, dir string) string {
	h.t.Helper()
	return h.docker("inspect", "-f", `{{range .Mounts}}{{if eq .Destination "`+dir+`"}}{{.Name}}{{end}}{{end}}`, containerName(a.ID))
}

func TestUncoveredImageVolumeIsRefused(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	refused := wanting(stateful(derive(t, "true", "VOLUME /data/db /cache"), "", id.New()), service.WantPrepare)
	accepted := wanting(stateful(refused.Image, "", id.New()), service.WantPrepare)
	refused.Covered = service.CoveredPaths{service.MainProcess: {"/data"}}
	accepted.Covered = service.CoveredPaths{service.MainProcess: {"/data", "/cache"}}
	h.assign(refused, accepted)
	h.await(refused, service.StateFailed, "the image declares VOLUME /cache,")
	h.await(accepted, service.StatePrepared, "")
}

// 0.8.0 ran an image whose VOLUMEs were on no volume. The corrected file has a volume for one of them.
func TestFirstVolumeGetsTheDataOfTheImageVolume(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	image := derive(t, "mkdir /data; touch /data/seed", "VOLUME /data /other")
	h := newHost(t)
	old, next := assignment("exec sleep 600"), stateful(image, "", id.New())
	old.Image = image
	h.assign(old)
	h.await(old, service.StateHealthy, "")
	h.sh(old, "cd /data; rm seed; echo tea >orders; chown -R 7:8 .")
	data, other := h.anonymousVolume(old, "/data"), h.anonymousVolume(old, "/other")
	warnings := h.replace(old, next)
	if got := h.sh(next, "cd /data; ls; cat orders; stat -c %u:%g . orders"); got != "orders tea 7:8 7:8" {
		t.Errorf("the volume has %q", got)
	}
	if !strings.Contains(warnings, "VOLUME /other is in the Docker volume "+other) || strings.Contains(warnings, data) {
		t.Errorf("warnings: %s", warnings)
	}

	for _, l := range h.m.leftovers.missedBy(&next) {
		l.Until = time.Now()
		if err := errors.Join(h.m.leftovers.put(l), h.m.expireLeftovers(t.Context())); err != nil {
			t.Fatal(err)
		}
	}
	if left := h.docker("volume", "ls", "-q"); strings.Contains(left, other) || !strings.Contains(left, data) {
		t.Errorf("only %s has expired, and the volumes are %s", other, left)
	}
	h.docker("volume", "rm", data)
}

// The engine would follow a link on the host, so a path with one is not bound.
func TestImageVolumeBehindALink(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	image := derive(t, "true", "VOLUME /data/a/b")
	h := newHost(t)
	a := stateful(image, "", id.New())
	h.assign(a)
	h.await(a, service.StateHealthy, "")
	h.sh(a, "mkdir -p /data/other/b; mv /data/a /data/old; ln -s other /data/a")
	h.docker("kill", containerName(a.ID))
	h.eventually("the restart warns", func() bool {
		s, _ := h.status(a)
		return s.State == service.StateHealthy && strings.Contains(s.Warnings, "VOLUME /data/a/b,")
	})
	if mounts := h.docker("inspect", "-f", "{{range .Mounts}}{{.Type}} {{end}}", containerName(a.ID)); mounts != "volume volume" {
		t.Errorf("mounts: %s", mounts)
	}
}

func TestNewVolumesBelongToTheUser(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	named := derive(t, "mkdir /data", "USER user")
	seeded := derive(t, "mkdir -p /data/db; touch /data/db/seed", "VOLUME /data/db")
	for name, c := range map[string]struct{ image, user, script, want string }{
		"numeric, in the file": {busybox, "4242:77", "touch /data/f; stat -c %u:%g /data", "4242:77"},
		"named, in the image":  {named, "", "touch /data/f; stat -c %u:%g /data", "1000:1000"},
		"with a VOLUME":        {seeded, "user:nogroup", "touch /data/f /data/db/f; stat -c %u:%g /data/db /data/db/seed", "1000:65534 0:0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t)
			a := stateful(c.image, c.user, id.New())
			h.assign(a)
			if warnings := h.await(a, service.StateHealthy, "").Warnings; warnings != "" || h.sh(a, c.script) != c.want {
				t.Errorf("owners %s, want %s; warnings %q", h.sh(a, c.script), c.want, warnings)
			}
			if left := h.objects("container"); len(left) != 1 {
				t.Errorf("containers: %v", left)
			}
		})
	}
}

func TestExistingDataKeepsItsOwner(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h, volume := newHost(t), id.New()
	root, user := stateful(busybox, "", volume), stateful(busybox, "1000", volume)
	h.assign(root)
	h.await(root, service.StateHealthy, "")
	h.sh(root, "touch /data/f")
	if warnings := h.replace(root, user); !strings.Contains(warnings, "user 1000 cannot create files in /data") {
		t.Errorf("warnings: %q", warnings)
	}
	if got := h.sh(user, "stat -c %u /data /data/f"); got != "0 0" {
		t.Errorf("owners: %s", got)
	}
}

// olderInstance starts an instance as an older agent did, with its record, and restarts the agent.
func (h *host) olderInstance(a service.Assignment) {
	h.t.Helper()
	h.assign(wanting(a, service.WantPrepare))
	h.await(a, service.StatePrepared, "")
	h.stop()
	args := []string{"run", "-d", "--init", "--name", containerName(a.ID), "--network", h.m.engine.networkName(a.Key)}
	labels := h.m.engine.labels(a.Key)
	labels[labelInstance] = string(a.ID)
	for name, value := range labels {
		args = append(args, "--label", name+"="+value)
	}
	h.docker(append(args, "-v", volumeName(a.Volumes[0].ID)+":/data", a.Image, "sleep", "600")...)
	anonymous := h.anonymousVolume(a, "/data/db")
	h.t.Cleanup(func() { h.docker("volume", "rm", anonymous) })
	err := atomicfile.WriteJSON(filepath.Join(h.cfg.Dir, "instances", fileName(a.ID)), map[string]any{
		"Assignment": a, "Status": map[string]any{"State": "healthy", "Restarts": 1}, "Secrets": map[string][]byte{"token": []byte(secret)},
		"Resolved": a.Image, "ImageID": a.Image, "Created": true, "Started": true, "WasHealthy": true,
	}, 0o600)
	if err != nil {
		h.t.Fatal(err)
	}
	h.start()
}

func TestUpgradeKeepsStrandedData(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	image := derive(t, "mkdir -p /data/db; echo hidden >/data/db/deleted", "VOLUME /data/db")
	const (
		write = `cd /data/db; rm deleted; mkdir d; echo orders >d/t; ln d/t hard; ln -s d/t soft; chown -R 7:8 .; chmod 700 .`
		read  = `cd /data/db; ls; cat soft; stat -c %u:%g:%a .; stat -c %u:%h hard; cat ../db.hidden-*/deleted`
		want  = "d hard soft orders 7:8:700 7:2 hidden"
	)
	for name, end := range map[string]func(h *host, old, next service.Assignment) service.Assignment{
		"crash": func(h *host, old, _ service.Assignment) service.Assignment {
			h.docker("kill", containerName(old.ID))
			h.eventually("it runs again", func() bool { s, _ := h.status(old); return s.State == service.StateHealthy && s.Restarts == 2 })
			return old
		},
		"replacement": func(h *host, old, next service.Assignment) service.Assignment {
			h.assign(wanting(old, service.WantKeep))
			h.await(old, service.StateFailed, "exited")
			h.assign(wanting(old, service.WantKeep), next)
			h.await(next, service.StatePulling, "waiting for volume data")
			h.assign(wanting(old, service.WantStop), next)
			h.await(next, service.StateHealthy, "")
			return next
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h, volume := newHost(t), id.New()
			old := stateful(image, "", volume)
			h.olderInstance(old)
			h.sh(old, write)
			h.assign(old)
			h.eventually("it warns", func() bool { s, _ := h.status(old); return strings.Contains(s.Warnings, "/data/db, a VOLUME") })
			if s, _ := h.status(old); s.Restarts != 1 || s.State != service.StateHealthy {
				t.Errorf("the upgrade disturbed the instance: %+v", s)
			}
			now := end(h, old, stateful(image, "", volume))
			if s, _ := h.status(now); s.Warnings != "" || h.sh(now, read) != want {
				t.Errorf("got %s, want %s; warnings %q", h.sh(now, read), want, s.Warnings)
			}
		})
	}
}

func TestLeftoverHelpersAreRemoved(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	name := service.DockerPrefix + "helper-" + id.New()
	h.docker("create", "--name", name, "--label", labelOwner+"="+shortHash(h.cfg.Dir), "--label", labelHelper+"="+name, busybox)
	h.assign()
	h.eventually("it is gone", func() bool { return len(h.objects("container")) == 0 })
}
