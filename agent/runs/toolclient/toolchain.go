package toolclient

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// toolchainPrograms are the interpreters and compilers whose versions task runners leave out of their keys.
// A script can select one that its image does not have, and the hosts of process steps can have different ones.
var toolchainPrograms = []string{"bun", "cc", "deno", "dotnet", "go", "java", "node", "php", "python", "python3", "ruby", "rustc"}

// observe returns the conditions of a tool's connection to the relay.
func (s *setup) observe(tool net.Conn) map[string]string {
	path := s.path
	// Gradle and Bazel select their toolchains without PATH, and Bazel opens many connections.
	if slices.Contains(s.Tools, "turbo") || slices.Contains(s.Tools, "nx") {
		path = cmp.Or(valueOf(peerEnvironment(tool), "PATH"), path)
	}
	observed := readObserved(s.Scratch)
	for _, name := range toolchainPrograms {
		file := findProgram(path, s.Dir, name)
		if file != "" {
			observed["the program "+name] = fingerprint(file)
		}
	}
	return observed
}

// findProgram returns "" if no directory of path has the program.
func findProgram(path, workdir, name string) string {
	for _, dir := range filepath.SplitList(path) {
		if !filepath.IsAbs(dir) {
			dir = filepath.Join(workdir, dir)
		}
		info, err := os.Stat(filepath.Join(dir, name))
		if err == nil && info.Mode().IsRegular() && info.Mode()&0o111 != 0 {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// fingerprint identifies a program by its size and its start, which has the build ID of an ELF file.
func fingerprint(file string) string {
	f, err := os.Open(file)
	if err != nil {
		return file
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return file
	}
	start := make([]byte, 64<<10)
	_, _ = f.ReadAt(start, 0) // a script is shorter
	hash := fnv.New64a()
	_, _ = hash.Write(start) // never fails
	return fmt.Sprintf("%d %d", info.Size(), hash.Sum64())
}

// peerEnvironment returns the variables of the process at the other end of a loopback connection. It returns
// nil if this process may not inspect that one.
func peerEnvironment(conn net.Conn) []string {
	socket := "socket:[" + peerInode(conn) + "]"
	for _, pid := range slices.Backward(namesIn("/proc")) { // the tool is among the newest
		for _, fd := range namesIn("/proc/" + pid + "/fd") {
			target, _ := os.Readlink("/proc/" + pid + "/fd/" + fd) // it may have been closed
			if target == socket {
				variables, _ := os.ReadFile("/proc/" + pid + "/environ") // none on an error
				return strings.Split(string(variables), "\x00")
			}
		}
	}
	return nil
}

// peerInode finds the other end's socket in the tables of proc_net(5). Java connects through an IPv6 socket.
func peerInode(conn net.Conn) string {
	from := fmt.Sprintf("0100007F:%04X", conn.RemoteAddr().(*net.TCPAddr).Port)
	to := fmt.Sprintf("0100007F:%04X", conn.LocalAddr().(*net.TCPAddr).Port)
	for _, table := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		rows, _ := os.ReadFile(table) // IPv6 may be off
		for row := range strings.Lines(string(rows)) {
			fields := strings.FieldsFunc(row, func(c rune) bool { return c == ' ' })
			if len(fields) > 9 && strings.HasSuffix(fields[1], from) && strings.HasSuffix(fields[2], to) {
				return fields[9]
			}
		}
	}
	return ""
}

// namesIn keeps the kernel's order, and returns nil on an error.
func namesIn(dir string) []string {
	f, err := os.Open(dir)
	if err != nil {
		return nil
	}
	defer f.Close()
	names, _ := f.Readdirnames(-1)
	return names
}
