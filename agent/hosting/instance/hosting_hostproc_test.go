package instance

import (
	"testing"
	"testing/fstest"
)

func TestListingIsSkippedOnlyWithoutAShell(t *testing.T) {
	const children = "10/task/10/children"
	for _, test := range []struct {
		name    string
		changed map[string]string // an empty file stands for one that cannot be read
		noInit  bool
		want    bool
	}{
		{name: "a program"},
		{name: "a program whose child is a shell", changed: map[string]string{"11/task/11/children": "12 "}},
		{name: "a command line", changed: map[string]string{"11/comm": "sh\n", "11/cmdline": "sh\x00-c\x00a; b\x00"}, want: true},
		{name: "a script", changed: map[string]string{"11/comm": "start\n", "11/cmdline": "/bin/sh\x00/start\x00"}, want: true},
		{name: "a script below /usr", changed: map[string]string{"11/comm": "start\n", "11/cmdline": "/usr/bin/bash\x00/start\x00"}, want: true},
		{name: "an orphaned shell", changed: map[string]string{children: "11 12 "}, want: true},
		{name: "a child that has exited", changed: map[string]string{"11/cmdline": ""}, want: true},
		{name: "a kernel that lists no children", changed: map[string]string{children: ""}, want: true},
		{name: "another PID namespace", changed: map[string]string{"10/cgroup": "0::/system.slice/other\n"}, want: true},
		{name: "a sandboxed runtime", changed: map[string]string{"10/comm": "exe\n"}, want: true},
		{name: "no init", noInit: true, want: true},
	} {
		t.Run(test.name, func(t *testing.T) {
			procs := fstest.MapFS{}
			for _, files := range []map[string]string{{
				"10/cgroup": "0::/docker/c0ffee\n", "10/comm": "docker-init\n", children: "11 ",
				"11/comm": "node\n", "11/cmdline": "node\x00server.js\x00",
				"12/comm": "bash\n", "12/cmdline": "bash\x00",
			}, test.changed} {
				for name, text := range files {
					procs[name] = &fstest.MapFile{Data: []byte(text)}
				}
			}
			c := containerState{id: "c0ffee", pid: 10, withInit: !test.noInit}
			if got := c.mayRunShell(procs); got != test.want {
				t.Errorf("mayRunShell is %t, want %t", got, test.want)
			}
		})
	}
}
