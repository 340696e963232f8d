package toolclient

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/slipway-ci/slipway/agent/runs/noproxy"
)

// Step is a command that is about to start.
type Step struct {
	Env []string
	Dir string
}

// setup points the tools of one step at their caches.
type setup struct {
	Step
	Config
	path     string // the step's PATH
	address  string // of the relay, once it runs
	relaying sync.WaitGroup
	warnings string
}

// Configure returns the step's environment with the settings of the tools that Variable names, and lines for
// its log. A tool that cannot be configured runs without the cache. The relay lasts as long as this process.
func Configure(step Step) (env []string, warnings string) {
	s := &setup{Step: step, path: valueOf(step.Env, "PATH")}
	config := s.get(Variable)
	if config == "" {
		return step.Env, ""
	}
	s.Env = slices.Clone(step.Env)
	s.unset(Variable)
	err := json.Unmarshal([]byte(config), &s.Config)
	if err == nil {
		err = os.MkdirAll(s.Scratch, 0o777)
	}
	if err == nil {
		err = os.Chmod(s.Scratch, 0o777) // the step may change its user
	}
	if err != nil {
		return s.Env, fmt.Sprintf("warning: tool caches are off: %v\n", err)
	}
	for _, name := range s.Tools {
		err = s.configure(name)
		reason := s.obstacle(name)
		if err != nil {
			reason = err.Error()
			s.warnings += fmt.Sprintf("warning: tool cache %s is off: %v\n", name, err)
		}
		_ = writeFile(ReasonFile(s.Scratch, name), reason) // the agent has a general one
	}
	return s.Env, s.warnings
}

func (s *setup) find(program string) string { return findProgram(s.path, s.Dir, program) }

// keepLocalCacheInStep points a variable at a directory that no other step uses. The tool copies each hit there,
// and would replay it under other conditions, after `cache rm`, and despite --no-cache.
func (s *setup) keepLocalCacheInStep(variable, dir string) {
	if s.get(variable) == "" {
		s.set(variable, dir)
		return
	}
	s.warnings += fmt.Sprintf("warning: the step sets %s; if that directory outlasts the step, "+
		"its results are replayed whatever the image, the secrets or --no-cache\n", variable)
}

func (s *setup) configure(name string) error {
	t, ok := tools[name]
	if !ok {
		return errors.New("the agent does not know this tool")
	}
	for _, variable := range t.conflicts {
		if s.get(variable) != "" {
			return fmt.Errorf("the step sets %s", variable)
		}
	}
	if name != "go" && s.address == "" {
		l, err := listenOnLoopback()
		if err != nil {
			return err
		}
		s.address = l.Addr().String()
		s.relaying.Go(func() { relay(l, filepath.Join(s.Sockets, HTTPSocket), s.observe) })
		// The agent has exempted loopback only from a proxy that it knows of, not from the image's.
		for variable, value := range noproxy.Exempt(s.get, "127.0.0.1") {
			s.set(variable, value)
		}
	}
	return t.configure(s, "http://"+s.address+"/"+s.Token+"/"+name)
}

func (s *setup) get(name string) string { return valueOf(s.Env, name) }

func valueOf(env []string, name string) string {
	for _, variable := range slices.Backward(env) {
		value, ok := strings.CutPrefix(variable, name+"=")
		if ok {
			return value
		}
	}
	return ""
}

func (s *setup) unset(name string) {
	s.Env = slices.DeleteFunc(s.Env, func(variable string) bool { return strings.HasPrefix(variable, name+"=") })
}

func (s *setup) set(name, value string) {
	s.unset(name)
	s.Env = append(s.Env, name+"="+value)
}

// setDefault keeps the step's own value, even an empty one.
func (s *setup) setDefault(name, value string) {
	if !slices.ContainsFunc(s.Env, func(variable string) bool { return strings.HasPrefix(variable, name+"=") }) {
		s.set(name, value)
	}
}

// replaceFile writes a file that concurrent processes may read and write. It needs no fsync.
func replaceFile(path string, fill func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(path), ".tmp")
	if err != nil {
		return err
	}
	err = errors.Join(fill(f), f.Chmod(0o644), f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		_ = os.Remove(f.Name())
	}
	return err
}

func writeFile(path, text string) error {
	err := os.MkdirAll(filepath.Dir(path), 0o755)
	if err != nil {
		return err
	}
	return replaceFile(path, func(w io.Writer) error {
		_, err := io.WriteString(w, text)
		return err
	})
}
