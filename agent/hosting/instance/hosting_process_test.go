package instance

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/testkit"
	"github.com/slipway-ci/slipway/shared/service"
)

func taskOf(process, script string) service.Assignment {
	a := assignment(script)
	a.Process, a.Task, a.Config.Before = process, true, nil
	return a
}

func TestArgsFilesAndValues(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h, a := newHost(t), taskOf("report", "")
	a.Image = derive(t, "mkdir -m 1777 /shared && echo old > /shared/kept", `ENTRYPOINT ["/app/bin/start", "first"]`, `CMD ["unused"]`)
	const script = "#!/bin/sh\necho $* $PWD $URL $(cat /shared/kept /run/key) $(stat -c %a /shared); exit 4\n"
	a.Contents = map[string][]byte{"start": []byte(script)}
	c := &a.Config
	c.Command, c.Args, c.Workdir, c.User, c.Secrets = nil, []string{"second"}, "/app", "1000", nil
	c.Composed = map[string]service.Value{"URL": {{Text: "db://"}, {Secret: "token"}}}
	c.Files = []service.ContainerFile{
		{Path: "/app/bin/start", Source: "start"}, {Path: "/run/key", Secret: "token"}, {Path: "/shared/kept", Source: "empty"},
	}
	blocked := taskOf("blocked", "true")
	blocked.Config.Files = []service.ContainerFile{{Path: "/bin", Secret: "token"}}
	h.assign(a, blocked)
	status := h.await(a, service.StateFailed, "exited with code 4")
	if got := h.logs(); !slices.Equal(got, []string{"first second /app db://*** *** 1777"}) || status.ExitCode != 4 {
		t.Errorf("output %q, status %+v", got, status)
	}
	h.await(blocked, service.StateFailed, "cannot write the file /bin")
}

func TestOneOffLivesAsLongAsItsSession(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	h := newHost(t)
	const waits = "echo ready; exec sleep 600"
	closed, restarted := taskOf(service.OneOff, waits), taskOf(service.OneOff, waits)
	terminal := taskOf(service.OneOff, "read -r line; stty size; exit 3")
	terminal.Terminal = true
	h.assign(closed, restarted, terminal)
	readUntil := func(a service.Assignment, text string) (res *service.ConsoleResponse) {
		output := ""
		for res = (&service.ConsoleResponse{}); res.ExitCode == nil && (text == "" || !strings.Contains(output, text)); {
			res = h.console(service.ConsoleRequest{Session: string(a.ID), Read: &service.ConsoleRead{Cursor: res.Cursor, Wait: time.Minute}})
			for _, o := range res.Output {
				output += string(o.Data)
			}
		}
		res.Output = []service.ExecOutput{{Data: []byte(output)}}
		return res
	}
	for _, a := range []service.Assignment{closed, restarted, terminal} {
		h.await(a, service.StatePrepared, "")
		attach := service.ConsoleRequest{Key: apiKey, Tenant: "shop", Session: string(a.ID)}
		attach.Exec = &service.ExecCommand{Instance: a.ID, Attach: true}
		h.console(attach)
		h.console(attach) // a repeated request
		attach.Session = "second"
		if _, err := h.m.Console(t.Context(), &attach); err == nil {
			t.Error("a second session was attached")
		}
		h.await(a, service.StateStarting, "")
	}
	input := &service.ExecInput{Data: []byte("go\n"), Terminal: &service.TerminalSize{Rows: 31, Columns: 97}}
	h.console(service.ConsoleRequest{Session: string(terminal.ID), Write: input})
	if res := readUntil(terminal, ""); *res.ExitCode != 3 || !strings.Contains(string(res.Output[0].Data), "31 97\r\n") {
		t.Errorf("exit code %d, output %q", *res.ExitCode, res.Output[0].Data)
	}
	readUntil(closed, "ready")
	if got := h.logs(); len(got) > 0 {
		t.Errorf("the logs have %q", got)
	}
	stopped := func(a service.Assignment) {
		h.await(a, service.StateFailed, "the client disconnected")
		h.eventually("the container stops", func() bool {
			return strings.TrimSpace(h.docker("inspect", "-f", "{{.State.Running}}", containerName(a.ID))) == "false"
		})
	}
	h.console(service.ConsoleRequest{Session: string(closed.ID)})
	stopped(closed)
	h.stop()
	h.start()
	stopped(restarted)
}

func TestOneOffCannotWriteToAVolumeThatItLacks(t *testing.T) {
	testkit.Integration(t)
	t.Parallel()
	a := taskOf(service.OneOff, "exec sleep 600")
	a.Image = derive(t, "mkdir -p /data/db /uploads; touch /data/seed", "VOLUME /data /data/db")
	h := newHost(t)
	a.WithheldVolumes = []string{"/data", "/uploads"}
	h.assign(a)
	h.await(a, service.StatePrepared, "")
	h.console(service.ConsoleRequest{Key: apiKey, Tenant: "shop", Session: string(a.ID), Exec: &service.ExecCommand{Instance: a.ID, Attach: true}})
	h.await(a, service.StateStarting, "")
	got := h.sh(a, "ls /data; for dir in /data /data/db /uploads /tmp; do if touch $dir/new 2>/dev/null; then echo $dir; fi; done")
	if got != "db /tmp" {
		t.Errorf("the listing of /data and the writable directories are %q", got)
	}
}
