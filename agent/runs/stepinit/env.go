package stepinit

import (
	"fmt"
	"os"
	"slices"
	"strings"
)

// WriteEnv writes variables (NAME=value) into a file for Spec.EnvFile or Pid1.EnvFile. Any user
// may read the file, since an image's user is not known: its directory must keep others out.
func WriteEnv(path string, env []string) error {
	err := os.WriteFile(path, []byte(strings.Join(env, "\x00")), 0o600)
	if err == nil {
		err = os.Chmod(path, 0o644)
	}
	if err != nil {
		return fmt.Errorf("cannot write the step's secret variables: %w", err)
	}
	return nil
}

// AddEnv returns env with the variables of a file from WriteEnv, which replace those of the
// same name. An empty path adds nothing.
func AddEnv(env []string, path string) ([]string, error) {
	if path == "" {
		return env, nil
	}
	data, err := os.ReadFile(path)
	if err != nil {
		return nil, fmt.Errorf("cannot read the step's secret variables: %w", err)
	}
	env = slices.Clone(env)
	for variable := range strings.SplitSeq(string(data), "\x00") {
		name, _, _ := strings.Cut(variable, "=")
		env = append(slices.DeleteFunc(env, func(old string) bool { return strings.HasPrefix(old, name+"=") }), variable)
	}
	return env, nil
}
