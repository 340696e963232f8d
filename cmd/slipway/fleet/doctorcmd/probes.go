package doctorcmd

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/agent"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/doctor"
	"github.com/slipway-ci/slipway/shared/ci"
)

// agentProbes runs the probes of the agent's own health check. It skips containers unless the finding docker is fine.
func agentProbes(ctx context.Context, cfg agent.Config, docker doctor.Finding) []doctor.Finding {
	wanted := len(cfg.Executors) == 0 || slices.Contains(cfg.Executors, ci.ExecutorDocker)
	containers := wanted && docker.State == doctor.OK
	cfg.Executors = nil
	if containers {
		cfg.Executors = []string{ci.ExecutorDocker}
	}
	var found []doctor.Finding
	if cfg.HealthCommand != "" && !owns(cfg.Dir) { // root must not run another user's command
		cfg.HealthCommand = ""
		found = append(found, doctor.Finding{Check: "health command", State: doctor.Warn, Found: "not checked", Do: "run doctor as the agent's user"})
	}
	d := agent.Diagnose(ctx, cfg)
	if cfg.Identity != nil {
		found = append(found, result("directories", d.Directories, "steps can write to them", "repair or free that disk, and run doctor as the agent's user"))
	}
	if cfg.HealthCommand != "" {
		found = append(found, result("health command", d.HealthCommand, "it passes", "repair what health_command in agent.yaml tests"))
	}
	if containers && cfg.Identity != nil {
		found = append(found, judgeContainers(d))
	}
	if containers && (d.Containers == nil || d.Builds != "") {
		found = append(found, judgeBuilds(d))
	}
	if d.MTUs.Host > 0 {
		found = append(found, judgeMTU(d))
	}
	if containers && !cfg.NoPrivateEngines {
		found = append(found, checkAppArmor(os.DirFS("/"))...)
	}
	return found
}

func owns(dir string) bool {
	var st syscall.Stat_t
	err := syscall.Stat(dir, &st)
	return err == nil && int(st.Uid) == os.Geteuid()
}

func result(check string, err error, success, remedy string) doctor.Finding {
	if err != nil {
		return doctor.Finding{Check: check, State: doctor.Fail, Found: err.Error(), Do: remedy}
	}
	return doctor.Finding{Check: check, State: doctor.OK, Found: success}
}

func judgeContainers(d agent.Diagnosis) doctor.Finding {
	f := result("containers", d.Containers, "the engine creates them", "fix this error, or restart Docker")
	switch {
	case d.Containers != nil:
	case d.Reached != "":
		f.Found += ", and they reach " + d.Reached
	case len(d.Blocked) > 0:
		f.State = doctor.Warn
		f.Found = "containers do not reach " + strings.Join(d.Blocked, ", ") + ", although this host does"
		f.Do = "unless that is intended, check net.ipv4.ip_forward and the firewall; a restart of Docker restores its rules"
	default:
		f.Found += "; their network is not tested, because no server of the cluster answers on another host"
	}
	return f
}

// judgeBuilds only warns, because the agent still runs other steps.
func judgeBuilds(d agent.Diagnosis) doctor.Finding {
	if d.Builds == "" {
		return doctor.Finding{Check: "builds", State: doctor.OK, Found: "the engine reaches a registry endpoint on loopback"}
	}
	return doctor.Finding{
		Check: "builds", State: doctor.Warn, Do: d.BuildsRemedy,
		Found: "no `build` steps, Actions jobs or images of the cluster's registry: the agent " + d.Builds,
	}
}

func judgeMTU(d agent.Diagnosis) doctor.Finding {
	m := d.MTUs
	f := doctor.Finding{Check: "MTU", State: doctor.OK, Found: fmt.Sprintf("%d in containers, and %d on %s", m.Containers, m.Host, m.Interface)}
	if m.Containers <= m.Host {
		return f
	}
	f.State = doctor.Warn
	f.Found += ": downloads in containers may hang"
	f.Do = fmt.Sprintf(`set "mtu": %d in /etc/docker/daemon.json, and restart Docker`, m.Host)
	if d.Network != "" {
		f.Do = "drain and stop the agent, " + f.Do + "; remove the network " + d.Network + " if it remains"
	}
	return f
}

// readsShadow matches an AppArmor rule that lets unix_chkpwd read an /etc/shadow with mode 0000.
var readsShadow = regexp.MustCompile(`(?m)^\s*(allow\s+)?capability\b[^#,]*\bdac_(override|read_search)\b`)

// checkAppArmor warns of the host's profile for unix_chkpwd. The containers of private engines have
// no profile of their own, so the host's attaches to that program in their images.
func checkAppArmor(root fs.FS) []doctor.Finding {
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name) // a missing file has no profile or rule
		return string(text) + "\n"
	}
	enforced := strings.Contains(read("sys/kernel/security/apparmor/profiles"), "unix-chkpwd (enforce)")
	rules := read("etc/apparmor.d/unix-chkpwd") + read("etc/apparmor.d/local/unix-chkpwd")
	if !enforced || readsShadow.MatchString(rules) {
		return nil
	}
	return []doctor.Finding{{
		Check: "AppArmor", State: doctor.Warn,
		Found: "the profile unix-chkpwd breaks sudo and sshd of Fedora and RHEL images in private engines",
		Do:    "echo 'capability dac_override,' >>/etc/apparmor.d/local/unix-chkpwd; apparmor_parser -r /etc/apparmor.d/unix-chkpwd",
	}}
}
