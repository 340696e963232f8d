package instance

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const webServer = `echo "token $TOKEN"; echo ok > /tmp/healthz; exec httpd -f -p 8080 -h /tmp`

func TestUnhealthyInstanceIsRestarted(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	a := assignment(webServer)
	a.Config.Health.HTTP, a.Config.Health.Deadline = "/healthz", time.Second
	h.assign(a)
	h.await(a, service.StateHealthy, "")
	h.docker("exec", containerName(a.ID), "rm", "/tmp/healthz")
	h.eventually("the restart has repaired it", func() bool { s, _ := h.status(a); return s.State == service.StateHealthy && s.Restarts > 0 })
}

func TestInstanceLife(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	h.m.Set(&service.Desired{})
	if _, err := os.Stat(h.cfg.Dir); err == nil || h.m.Report() != nil {
		t.Fatal("a host in no environment started hosting")
	}
	a := assignment(webServer)
	a.Config.Health.HTTP, a.Config.Resources = "/healthz", ci.Resources{MilliCPU: 500, Memory: 64 << 20}
	h.assign(wanting(a, service.WantPrepare))
	if s := h.await(a, service.StatePrepared, ""); s.Digest != "digest" || len(h.objects("container")) > 0 || !slices.Contains(h.m.Images(), busybox) {
		t.Fatalf("prepared: %+v", s)
	}
	h.assign(a)
	h.eventually("the instance is routed", func() bool { s, _ := h.status(a); return s.Routed })
	name := containerName(a.ID)
	if got := h.docker("inspect", "-f", "{{.HostConfig.Memory}} {{.HostConfig.NanoCpus}} {{.HostConfig.CapDrop}} {{json .NetworkSettings.Ports}} {{len .Mounts}}", name); strings.Replace(got, "CAP_", "", 1) != "67108864 500000000 [NET_RAW] {} 0" {
		t.Errorf("container settings: %s", got)
	}
	h.requirePrivate()

	h.docker("exec", name, "rm", "/tmp/healthz")
	h.await(a, service.StateUnhealthy, "status 404")

	// Without a coordinator, a restarted agent restores the routes and replaces a removed container.
	h.stop()
	h.docker("rm", "-f", name)
	h.offline.Store(true)
	h.start()
	if s := h.await(a, service.StateHealthy, ""); s.Restarts != 1 {
		t.Errorf("after the restart: %+v", s)
	}
	if got := h.proxy.current(); len(got.Routing.Routes) != 1 || len(got.Networks) != 1 || !got.Networks[0].Subnet.Contains(got.Instances[0].IP) {
		t.Errorf("table: %+v", got)
	}

	// Absence from the desired state does not stop it, and neither does a stale dismissal.
	started := h.docker("inspect", "-f", "{{.State.StartedAt}}", name)
	h.stop()
	h.start()
	h.await(a, service.StateHealthy, "")
	h.m.Dismiss([]service.InstanceID{a.ID})
	h.assign()

	// The stop signal waits for the drain.
	h.proxy.request.RLock()
	h.m.Dismiss([]service.InstanceID{a.ID})
	h.await(a, service.StateDraining, "")
	h.eventually("the proxy drains it", func() bool { return h.proxy.current().Instances[0].Draining })
	if got := h.docker("inspect", "-f", "{{.State.Running}} {{.State.StartedAt}}", name); got != "true "+started {
		t.Errorf("while draining: %s, started %s", got, started)
	}
	h.proxy.request.RUnlock()
	h.eventually("the instance is forgotten", func() bool { return h.m.Len() == 0 })
	if got := h.logs(); !slices.Equal(got, []string{"token ***"}) {
		t.Errorf("kept output: %q", got)
	}
	h.m.Set(&service.Desired{})
	h.eventually("the proxy stops", func() bool { return h.proxy.current() == nil && h.m.Report().Host == nil })
	if left := append(h.objects("container"), h.objects("network")...); len(left) > 0 || HasInstances(h.cfg.Dir) {
		t.Errorf("left behind: %v", left)
	}
}

func TestFailures(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	crashes, noImage, noSecret, unknown := assignment(`echo "bad $TOKEN" >&2; exit 3`), assignment("true"), assignment("true"), assignment("true")
	noImage.Image, noSecret.Config.Secrets, unknown.Want = "other", map[string]string{"A": "absent"}, service.WantStop
	h.assign(crashes, noImage, noSecret, unknown)
	h.await(noImage, service.StateFailed, "no image other")
	h.await(noSecret, service.StateFailed, "secret absent")
	h.await(unknown, service.StateStopped, "")
	h.await(crashes, service.StateRestarting, "exited with code 3; last output:\nbad ***")
	h.eventually("it is restarted", func() bool { s, _ := h.status(crashes); return s.Restarts >= 2 })
	h.assign(wanting(crashes, service.WantKeep))
	h.await(crashes, service.StateFailed, "exited with code 3")
	h.eventually("instances without containers are forgotten", func() bool { return h.m.Len() == 1 })
}

func TestTaskRunsAtMostOnce(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	task := func(script string) service.Assignment {
		a := assignment(script)
		a.Task = true
		return a
	}
	adopted, removed, forgotten, slow := task("echo ran; until [ -e /tmp/go ]; do sleep 0.1; done"), task("exec sleep 600"), task("echo again"), task("exec sleep 600")
	forgotten.Started, slow.Config.Update.BeforeTimeout = true, time.Millisecond
	h.assign(adopted, removed, forgotten, slow)
	h.await(adopted, service.StateStarting, "")
	h.await(removed, service.StateStarting, "")
	h.await(forgotten, service.StateFailed, "not run again")
	h.await(slow, service.StateFailed, "did not finish within 1ms")

	h.stop()
	h.docker("rm", "-f", containerName(removed.ID))
	h.docker("exec", "-d", containerName(adopted.ID), "touch", "/tmp/go")
	h.start()
	h.await(adopted, service.StateCompleted, "")
	h.await(removed, service.StateFailed, "not run again")
	if got := h.logs(); !slices.Equal(got, []string{"ran"}) {
		t.Errorf("output: %q", got)
	}
}

func withVolume(a service.Assignment, volume string, mustExist bool) service.Assignment {
	a.Volumes = []service.VolumeMount{{Mount: service.Mount{Name: "data", Path: "/data"}, ID: volume, MustExist: mustExist}}
	return a
}

const counter = "echo x >> /data/starts; wc -l < /data/starts; exec sleep 600"

func TestVolumes(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	volume := id.New()
	first, second := withVolume(assignment(counter), volume, false), withVolume(assignment(counter), volume, true)
	h.assign(first)
	h.await(first, service.StateHealthy, "")
	want := []service.VolumeReport{{ID: volume, Key: apiKey, Name: "data", Tenant: "shop"}}
	if got := h.m.Report().Volumes; !slices.Equal(got, want) {
		t.Errorf("volumes: %+v", got)
	}
	h.eventually("it has written", func() bool { return len(h.logs()) == 1 })
	h.assign(first, second)
	h.eventually("the second waits", func() bool { s, _ := h.status(second); return strings.Contains(s.Message, "waiting for volume data") })
	h.assign(wanting(first, service.WantStop), second)
	h.eventually("the second sees the data", func() bool { return slices.Equal(h.logs(), []string{"1", "2"}) })
	h.assign(wanting(second, service.WantStop))
	h.await(second, service.StateStopped, "")
	if len(h.objects("volume")) != 1 {
		t.Fatal("the volume went with its instances")
	}

	d := desire()
	d.DeleteVolumes = []string{volume}
	h.m.Set(d)
	h.eventually("the volume is deleted", func() bool {
		r := h.m.Report()
		return len(r.Volumes) == 0 && slices.Equal(r.DeletedVolumes, d.DeleteVolumes)
	})
	third := withVolume(assignment(counter), volume, true)
	h.assign(third)
	h.await(third, service.StateFailed, "will not be replaced by an empty one")
	if left := h.objects("volume"); len(left) > 0 {
		t.Errorf("volumes: %v", left)
	}
}

func TestRemoveOnExit(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t, func(c *Config) {
		c.VolumeDir, c.RemoveAll, c.RemoveOnExit = filepath.Join(c.Dir, "volumes"), os.RemoveAll, func() bool { return true }
	})
	a := withVolume(assignment(counter), id.New(), false)
	h.assign(a)
	h.eventually("it has written", func() bool { return slices.Equal(h.logs(), []string{"1"}) })
	h.stop()
	if left := slices.Concat(h.objects("container"), h.objects("network"), h.objects("volume")); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
	h.start()
	h.eventually("it sees its data", func() bool { return slices.Equal(h.logs(), []string{"2"}) })
	if s := h.await(a, service.StateHealthy, ""); s.Restarts != 0 || len(h.m.Report().Volumes) != 1 {
		t.Errorf("after the restart: %+v", h.m.Report())
	}
}

// A container whose record is lost keeps running, and its output stays hidden until it can be masked.
func TestDroppedRoutesDoNotReturn(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	a := assignment(webServer)
	h.assign(a)
	routes := func() int {
		current := h.proxy.current()
		if current == nil {
			return 0
		}
		return len(current.Routing.Routes)
	}
	h.await(a, service.StateHealthy, "")
	h.eventually("the proxy has the route", func() bool { return routes() == 1 })
	err := h.m.DropRoutes(t.Context())
	if err != nil || routes() != 0 {
		t.Fatalf("the proxy has %d routes: %v", routes(), err)
	}
	h.stop()
	h.start()
	err = h.m.router.publish(t.Context())
	if err != nil || routes() != 0 {
		t.Errorf("after a restart, the proxy has %d routes: %v", routes(), err)
	}
	if len(h.objects("container")) != 1 {
		t.Errorf("the containers are %v", h.objects("container"))
	}
}

func TestLostRecords(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	a := assignment(webServer)
	a.Config.Health.Command = []string{"test", "-e", "/tmp/healthz"}
	h.assign(a)
	h.await(a, service.StateHealthy, "")
	before := h.objects("container")
	h.stop()
	if err := os.RemoveAll(h.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	h.start()
	h.assign()
	h.await(a, service.StateStarting, "")
	if res := h.console(service.ConsoleRequest{Logs: &service.LogQuery{Tail: 9}}); len(res.Lines) > 0 || len(res.Warnings) != 1 {
		t.Errorf("logs without the secrets: %+v", res)
	}
	h.assign(a)
	h.await(a, service.StateHealthy, "")
	if got := h.logs(); !slices.Equal(got, []string{"token ***"}) || !slices.Equal(h.objects("container"), before) {
		t.Errorf("output %q, containers %v, before %v", got, h.objects("container"), before)
	}
}

func TestAttach(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	h.assign()
	at, release, err := h.m.Attach(t.Context(), apiKey, []service.Peer{{Name: "db"}})
	if err != nil || len(at.ExtraHosts) != 2 || h.proxy.current().Networks[0].Gateway != at.Gateway {
		t.Fatalf("%+v, %v", at, err)
	}
	prune := func() int {
		if err := h.m.networks.prune(t.Context(), h.m.uses); err != nil {
			t.Error(err)
		}
		return len(h.objects("network"))
	}
	if prune() != 1 {
		t.Fatal("a held network was removed")
	}
	step := h.docker("create", "--pull", "never", "--network", at.Network, busybox)
	release()
	if prune() != 1 {
		t.Error("the network of a created container was removed")
	}
	h.docker("rm", step)
	if prune() != 0 {
		t.Error("an unused network stays")
	}
}

func TestConsole(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	h.assign()
	h.console(service.ConsoleRequest{Session: "follow", Logs: &service.LogQuery{Follow: true}})
	// The engine splits the long line in the middle of the secret.
	a := assignment(`printf '%16380s%s\n' "" "$TOKEN"; exec sleep 600`)
	h.assign(a)
	res := h.console(service.ConsoleRequest{Session: "follow", Read: &service.ConsoleRead{Wait: 2 * time.Minute}})
	if got := texts(res.Lines); len(got) != 1 || strings.TrimSpace(got[0]) != "***" {
		t.Errorf("followed: %.40q", got)
	}

	start := service.ConsoleRequest{Session: "s", Exec: &service.ExecCommand{Instance: a.ID, Command: []string{"sh", "-c", "cat; echo done >&2; exit 7"}}}
	h.console(start)
	h.console(start) // a repeated request
	for _, in := range []service.ExecInput{{Data: []byte("ab")}, {Data: []byte("abc")}, {Offset: 3, Data: []byte("\x00d"), Close: true}} {
		h.console(service.ConsoleRequest{Session: "s", Write: &in})
	}
	output := map[bool]string{}
	for res = (&service.ConsoleResponse{}); res.ExitCode == nil; {
		res = h.console(service.ConsoleRequest{Session: "s", Read: &service.ConsoleRead{Cursor: res.Cursor, Wait: time.Minute}})
		for _, o := range res.Output {
			output[o.Stderr] += string(o.Data)
		}
	}
	if output[false] != "abc\x00d" || output[true] != "done\n" || *res.ExitCode != 7 {
		t.Errorf("output %v, exit code %d", output, *res.ExitCode)
	}
	for _, req := range []service.ConsoleRequest{
		{Key: apiKey, Tenant: "shop", Caller: "other", Session: "s", Read: &service.ConsoleRead{}},
		{Key: apiKey, Tenant: "bank", Session: "t", Exec: start.Exec},
	} {
		if _, err := h.m.Console(t.Context(), &req); ci.KindOf(err) != ci.NotFound {
			t.Errorf("%+v: %v", req, err)
		}
	}
}
