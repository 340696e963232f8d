package toolclient

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
)

// maxSccacheTemp is the longest TMPDIR in which sccache can create the socket that its server reports to.
const maxSccacheTemp = 107 - len("/sccacheXXXXXX/sock")

// configureSccache gives the step a server of its own. A shared one would write with another step's trust level.
func configureSccache(s *setup, url string) error {
	program := s.find("sccache")
	if program != "" && s.lacksWebDAV(program) {
		return fmt.Errorf("%s was built without WebDAV, as Debian's and Ubuntu's are; install a release of the sccache project", program)
	}
	if program != "" && len(s.get("TMPDIR")) > maxSccacheTemp {
		err := s.wrapWithShortTemp(program)
		if err != nil {
			return err
		}
	}
	l, err := listenOnLoopback()
	if err != nil {
		return err
	}
	defer l.Close()
	_, port, _ := strings.Cut(l.Addr().String(), ":")
	s.set("SCCACHE_SERVER_PORT", port) // for versions without the next variable
	s.set("SCCACHE_SERVER_UDS", `\x00slipway-sccache-`+s.address)
	s.set("SCCACHE_WEBDAV_ENDPOINT", url)
	s.setDefault("SCCACHE_IGNORE_SERVER_IO_ERROR", "1")
	if program != "" && s.get("CARGO_INCREMENTAL") != "1" { // with that, sccache fails every compilation
		s.setDefault("RUSTC_WRAPPER", "sccache")
	}
	if filepath.Base(s.get("RUSTC_WRAPPER")) == "sccache" {
		s.setDefault("CARGO_INCREMENTAL", "0") // sccache skips incremental compilations, the default of debug builds
	}
	return nil
}

// lacksWebDAV reads the list of features in sccache's help. Not every build with WebDAV lists it.
func (s *setup) lacksWebDAV(program string) bool {
	text, _ := s.output(program, "--help") // the step reports a broken program
	_, features, _ := strings.Cut(strings.ReplaceAll(string(text), " ", ""), "Enabledfeatures:")
	return !strings.Contains(features, "WebDAV:true") && strings.Contains(features, ":false")
}

// output runs a program and returns what it prints. Package os/exec would make the init too large.
func (s *setup) output(argv ...string) ([]byte, error) {
	out, err := os.CreateTemp(s.Scratch, "output")
	if err != nil {
		return nil, err
	}
	defer out.Close()
	pid, err := syscall.ForkExec(argv[0], argv, &syscall.ProcAttr{Dir: s.Dir, Env: s.Env, Files: []uintptr{out.Fd(), out.Fd(), out.Fd()}})
	if err == nil {
		_, err = syscall.Wait4(pid, nil, 0, nil)
	}
	if err != nil {
		return nil, err
	}
	return os.ReadFile(out.Name())
}

// wrapWithShortTemp puts a script ahead of sccache on PATH, because the TMPDIR of a process step can be too long for it.
func (s *setup) wrapWithShortTemp(program string) error {
	wrapper := filepath.Join(s.Scratch, "bin", "sccache")
	s.set("SCCACHE_PROGRAM", program)
	s.set("PATH", filepath.Dir(wrapper)+":"+s.path)
	err := writeFile(wrapper, "#!/bin/sh\nTMPDIR=/tmp exec \"$SCCACHE_PROGRAM\" \"$@\"\n")
	if err != nil {
		return err
	}
	return os.Chmod(wrapper, 0o755)
}
