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

	"github.com/slipway-ci/slipway/agent/internal/runs/noproxy"
)

// Step is a command that is about to start.
type Step struct {
	Env []string
	Dir string
	// HasProgram reports whether a program is on the step's PATH.
	HasProgram func(name string) bool
}

// setup points the tools of one step at their caches.
type setup struct {
	Step
	Config
	address  string // of the relay, once it runs
	relaying sync.WaitGroup
}

// Configure returns the step's environment with the settings of the tools that Variable names, and lines for
// its log. A tool that cannot be configured runs without the cache. The relay lasts as long as this process.
func Configure(step Step) (env []string, warnings string) {
	s := &setup{Step: step}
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
		if err != nil {
			warnings += fmt.Sprintf("warning: tool cache %s is off: %v\n", name, err)
		}
	}
	return s.Env, warnings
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
		s.relaying.Go(func() { relay(l, filepath.Join(s.Sockets, HTTPSocket)) })
		// The agent has exempted loopback only from a proxy that it knows of, not from the image's.
		for variable, value := range noproxy.Exempt(s.get, "127.0.0.1") {
			s.set(variable, value)
		}
	}
	return t.configure(s, "http://"+s.address+"/"+s.Token+"/"+name)
}

func (s *setup) get(name string) string {
	for _, variable := range slices.Backward(s.Env) {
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
