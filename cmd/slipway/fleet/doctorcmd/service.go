package doctorcmd

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/slipway-ci/slipway/cmd/slipway/base/settings"
	"github.com/slipway-ci/slipway/cmd/slipway/cluster/coordinatord"
	"github.com/slipway-ci/slipway/cmd/slipway/fleet/agentd"
	"github.com/slipway-ci/slipway/shared/network/hostnet"
)

// useServiceSettings gives this process the variables and the network of the service that it checks, in place of
// its shell's. It must precede all checks. cleanup is never nil.
func useServiceSettings(o options) (cleanup func(), err error) {
	var network hostnet.Settings
	if o.coordinator != "" {
		network, err = useCoordinatorVariables(o.coordinator)
	} else {
		network, err = useAgentVariables(o.agent)
	}
	var dir string
	if err == nil && network.CAFile != "" {
		dir, err = os.MkdirTemp("", "slipway-doctor-")
	}
	if err == nil {
		err = hostnet.Apply(network, dir)
	}
	return func() { _ = os.RemoveAll(dir) }, err
}

func useCoordinatorVariables(config string) (hostnet.Settings, error) {
	variables, err := coordinatord.Environment(config)
	if err != nil {
		return hostnet.Settings{}, fmt.Errorf("cannot read the coordinator's variables: %w", err)
	}
	err = replaceVariables(hostnet.IsVariable, variables)
	if err != nil {
		return hostnet.Settings{}, err
	}
	s, err := coordinatord.Load(config, nil)
	if err != nil {
		return hostnet.Settings{}, err
	}
	return hostnet.Settings(s.Network), nil
}

func useAgentVariables(data string) (hostnet.Settings, error) {
	s, err := agentd.Load("", data, nil)
	if err != nil {
		return hostnet.Settings{}, err
	}
	_, err = os.Stat(filepath.Join(s.DataDir, agentd.CredentialsFile))
	if err != nil {
		return hostnet.Settings(s.Network), nil // there is no service, and `slipway dev` would run in this shell
	}
	variables, running := agentVariables(s.DataDir)
	replaced := hostnet.IsVariable
	if running {
		replaced = configuresAgent
	}
	err = replaceVariables(replaced, variables)
	if err != nil {
		return hostnet.Settings{}, err
	}
	s, err = agentd.Load("", data, nil)
	if err != nil {
		return hostnet.Settings{}, err
	}
	return hostnet.Settings(s.Network), nil
}

// configuresAgent reports whether a variable can change the result of a check. The caller has chosen the data directory.
func configuresAgent(name string) bool {
	for _, key := range settings.Keys(&agentd.Settings{}) {
		if name == settings.Variable(key) {
			return key != "data_dir"
		}
	}
	return hostnet.IsVariable(name) || strings.HasPrefix(name, "AWS_") || strings.HasPrefix(name, "DOCKER_")
}

// agentVariables returns the variables that configure the running agent, whether they come from its unit or from a shell.
// It ignores another user's agent, which must not configure this process.
func agentVariables(dataDir string) (variables []string, running bool) {
	process := lockHolder(filepath.Join(dataDir, "lock"))
	info, err := os.Stat(process)
	if err != nil || int(info.Sys().(*syscall.Stat_t).Uid) != os.Geteuid() {
		return nil, false
	}
	environ, err := os.ReadFile(filepath.Join(process, "environ"))
	for pair := range strings.SplitSeq(string(environ), "\x00") {
		name, _, _ := strings.Cut(pair, "=")
		if configuresAgent(name) {
			variables = append(variables, pair)
		}
	}
	commandLine, _ := os.ReadFile(filepath.Join(process, "cmdline")) // it is readable if the environment is
	return append(variables, overridesIn(string(commandLine))...), err == nil
}

// overridesIn returns the --set flags of a NUL-separated command line as variables.
func overridesIn(commandLine string) (variables []string) {
	flags := strings.Split(strings.ReplaceAll(commandLine, "\x00--set=", "\x00--set\x00"), "\x00--set\x00")
	for _, rest := range flags[1:] {
		pair, _, _ := strings.Cut(rest, "\x00")
		key, value, _ := strings.Cut(pair, "=")
		if configuresAgent(settings.Variable(key)) {
			variables = append(variables, settings.Variable(key)+"="+value)
		}
	}
	return variables
}

// lockHolder returns the directory in /proc of the process that has locked a file, or "".
func lockHolder(path string) string {
	lock, err := os.Stat(path)
	if err != nil {
		return ""
	}
	inode := fmt.Sprint(":", lock.Sys().(*syscall.Stat_t).Ino)
	table, _ := os.ReadFile("/proc/locks") // without it, no holder is known
	for line := range strings.Lines(string(table)) {
		fields := strings.Fields(line) // 1: FLOCK ADVISORY WRITE PID MAJOR:MINOR:INODE 0 EOF
		if len(fields) < 6 || !strings.HasSuffix(fields[5], inode) {
			continue
		}
		// Some file systems report another device there than to stat.
		process := filepath.Join("/proc", fields[4])
		descriptors, _ := filepath.Glob(process + "/fd/*") // the pattern is valid
		for _, descriptor := range descriptors {
			open, err := os.Stat(descriptor)
			if err == nil && os.SameFile(open, lock) {
				return process
			}
		}
	}
	return ""
}

// replaceVariables removes the variables that match from this process, and then sets NAME=VALUE pairs.
func replaceVariables(matches func(name string) bool, pairs []string) (err error) {
	for name := range hostnet.ParseEnviron(os.Environ()) {
		if matches(name) {
			err = errors.Join(err, os.Unsetenv(name))
		}
	}
	for name, value := range hostnet.ParseEnviron(pairs) {
		err = errors.Join(err, os.Setenv(name, value))
	}
	return err
}
