package instance

import (
	"io/fs"
	"os"
	"slices"
	"strconv"
	"strings"
)

// hostProc is the host's /proc. It answers some questions about a container without the cost of a command in it.
var hostProc = os.DirFS("/proc")

// readProc returns a file of a process, or "" if it cannot be read.
func readProc(procs fs.FS, pid, name string) string {
	data, _ := fs.ReadFile(procs, pid+"/"+name)
	return string(data)
}

// visibleIn reports whether procs has the container's first process. An agent in a PID
// namespace of its own sees another process under that number, or none.
func (s containerState) visibleIn(procs fs.FS) bool {
	return strings.Contains(readProc(procs, strconv.Itoa(s.pid), "cgroup"), s.id)
}

// mayRunShell reports whether listProcesses could find that the container's main process is a shell.
// It returns false only if procs shows the engine's init, and no child of it that may be one.
func (s containerState) mayRunShell(procs fs.FS) bool {
	pid := strconv.Itoa(s.pid)
	// Under a runtime such as gVisor, the host sees a sandbox in the place of the init.
	if !s.withInit || !s.visibleIn(procs) || readProc(procs, pid, "comm") != "docker-init\n" {
		return true
	}
	children := strings.Fields(readProc(procs, pid, "task/"+pid+"/children"))
	return len(children) == 0 || slices.ContainsFunc(children, func(child string) bool { return mayBeShell(procs, child) })
}

func mayBeShell(procs fs.FS, pid string) bool {
	name := strings.TrimSuffix(readProc(procs, pid, "comm"), "\n")
	args := strings.TrimPrefix(readProc(procs, pid, "cmdline"), "/usr")
	if name == "" || args == "" {
		return true
	}
	return slices.ContainsFunc(shells, func(shell string) bool { return name == shell || strings.HasPrefix(args, "/bin/"+shell) })
}
