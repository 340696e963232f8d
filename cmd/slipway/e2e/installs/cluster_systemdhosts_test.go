//go:build e2e && hosts

package installs

import (
	"flag"
	"os"
	"os/signal"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

var (
	onlyHosts  = flag.String("hosts", "", "test only these hosts, separated by spaces")
	onlyChecks = flag.String("hosts.checks", "", "run only these checks, separated by spaces, or the group services or others")
	keepGuest  = flag.Bool("hosts.keep", false, "keep each guest running until Ctrl-C")
)

// storageDrivers has the driver that the engine of each host must report.
var storageDrivers = map[string]string{"debian12": "overlay2", "debian13": "overlay2", "containerd": "overlayfs"}

// guestChecks are the scripts in testdata/guest, in order. "data", "restart" and "reboot" need the service that "up" deploys,
// and "company" replaces the fleet.
var guestChecks = []string{"installer", "doctor", "step", "private", "images", "mirror", "up", "push", "actions", "withdraw", "egress", "data", "restart", "reboot", "company"}

// TestE2ESystemdHosts installs the .deb as docs/operate/install.md says, on Debian's own kernels
// with systemd, cgroup v2 and AppArmor, and uses it as a restricted tenant.
//
//test:suite hosts
//test:once
func TestE2ESystemdHosts(t *testing.T) {
	needs.Root(t)
	needs.Docker(t)
	names := selected(t, *onlyHosts, []string{"debian12", "debian13", "containerd"})
	checks := selectedChecks(t)
	packageDir := t.TempDir()
	sh(t, "make packages TRIMPATH= KINDS=deb TO="+packageDir)
	if slices.Contains(checks, "mirror") {
		sh(t, ".ci/install/docker-registry")
		sh(t, "cp "+needs.Cached(t, "docker-registry/usr/bin/docker-registry", ".ci/install/docker-registry")+" "+packageDir)
	}
	if slices.Contains(checks, "company") {
		companyPrograms(t, packageDir)
	}
	for _, name := range names {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			began := time.Now()
			g := startGuest(t, name)
			defer g.finish(t)
			g.checkEngine(t, storageDrivers[name])
			g.install(t, packageDir)
			for _, check := range checks {
				t.Run(check, func(t *testing.T) {
					if check == "reboot" {
						g.reboot(t)
					}
					g.must(t, "bash guest/"+check+".sh")
					t.Logf("passed, %s after the start", time.Since(began).Round(time.Second))
				})
			}
		})
	}
}

// selectedChecks also accepts two groups, which together have every check.
func selectedChecks(t *testing.T) []string {
	t.Helper()
	services := []string{"up", "push", "egress", "data", "restart", "reboot"}
	switch *onlyChecks {
	case "services":
		return services
	case "others":
		return slices.DeleteFunc(slices.Clone(guestChecks), func(name string) bool { return slices.Contains(services, name) })
	}
	return selected(t, *onlyChecks, guestChecks)
}

// selected returns the names in a flag, or all if it is empty.
func selected(t *testing.T, value string, all []string) []string {
	t.Helper()
	names := strings.Fields(value)
	for _, name := range names {
		if !slices.Contains(all, name) {
			t.Fatalf("unknown name %q: choose from %s", name, strings.Join(all, ", "))
		}
	}
	if len(names) == 0 {
		return all
	}
	return names
}

// checkEngine keeps the test from passing on a guest that is not the intended kind of host.
func (g *guest) checkEngine(t *testing.T, storage string) {
	t.Helper()
	info := g.must(t, `docker info -f '{{.OperatingSystem}}, Linux {{.KernelVersion}}, Docker {{.ServerVersion}}, `+
		`{{.Driver}}, cgroup v{{.CgroupVersion}} by {{.CgroupDriver}}, {{.SecurityOptions}}'`)
	t.Log(strings.TrimSpace(info))
	want := storage + ", cgroup v2 by systemd, [name=apparmor"
	if !strings.Contains(info, want) {
		t.Fatalf("the guest's engine lacks %q", want)
	}
}

// install runs the commands of the install page, and creates the tenant.
func (g *guest) install(t *testing.T, packageDir string) {
	t.Helper()
	g.pipe(t, "tar -c -C "+packageDir+" .", "tar -x --no-overwrite-dir")
	g.pipe(t, "tar -c -C cmd/slipway/e2e/installs/testdata guest", "tar -x")
	blocks := shown(t, "operate/install.md")
	// The checks call the API over plain HTTP.
	g.must(t, "source guest/bucket.sh\n"+blocks[0]+"systemctl start s3\nexport SLIPWAY_LISTEN=127.0.0.1:7070\n"+blocks[1])
	g.must(t, blocks[2]+blocks[3])
	g.must(t, "bash guest/tenant.sh")
}

func (g *guest) finish(t *testing.T) {
	t.Helper()
	if t.Failed() {
		out, _ := g.try("journalctl --no-pager -n 60 -u 'slipway*'; tail -n 20 /var/lib/slipway/agent/engines/*/log")
		t.Log(out)
	}
	if *keepGuest {
		ctx, stop := signal.NotifyContext(t.Context(), os.Interrupt)
		defer stop()
		t.Log("the guest runs until Ctrl-C; repeat a check there with `bash guest/NAME.sh`")
		<-ctx.Done()
	}
}
