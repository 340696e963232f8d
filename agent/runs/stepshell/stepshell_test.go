package stepshell

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var onHost = Local{Env: os.Environ(), Dir: "/", Spawn: SpawnChild}

func script(text string) []string { return []string{"/bin/sh", "-c", text} }

func start(t *testing.T, s *Server) Config {
	s.Dir = t.TempDir()
	s.Token = "token"
	err := s.Start(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(s.tasks.Wait)
	return s.Config
}

func run(c Config, req Request) (output string, code int, err error) {
	conn, err := c.Open(req)
	if err != nil {
		return "", 0, err
	}
	defer conn.Close()
	code, err = ReadFrames(conn, func(f Frame) error {
		output += string(f.Data)
		return nil
	})
	return output, code, err
}

// The background process keeps the streams open until the test ends.
func TestOutputIsCompleteAtTheExit(t *testing.T) {
	t.Parallel()
	c := start(t, &Server{Run: onHost.Run})
	command := script("trap '' HUP; while [ -d " + c.Dir + " ]; do sleep 0.1; done & head -c 300000 /dev/zero; exit 3")
	for _, terminal := range []*Size{nil, {Rows: 24, Columns: 80}} {
		output, code, err := run(c, Request{Command: command, Terminal: terminal})
		if len(output) != 300000 || code != 3 || err != nil {
			t.Errorf("terminal %v: %d bytes, exit code %d: %v", terminal, len(output), code, err)
		}
	}
}

func TestRefusesWrongTokenAndLinkedSocket(t *testing.T) {
	t.Parallel()
	c := start(t, &Server{Run: onHost.Run})
	linked := Config{Dir: t.TempDir(), Token: c.Token}
	err := os.Symlink(filepath.Join(c.Dir, socketName), filepath.Join(linked.Dir, socketName))
	if err != nil {
		t.Fatal(err)
	}
	for _, client := range []Config{{Dir: c.Dir}, linked} {
		output, _, err := run(client, Request{Command: script("echo ran")})
		if err == nil || output != "" {
			t.Errorf("%+v gets %q: %v", client, output, err)
		}
	}
}

func TestCommandEndsWithItsClient(t *testing.T) {
	t.Parallel()
	codes := make(chan int, 1)
	c := start(t, &Server{Run: func(ctx context.Context, c Command) (int, error) {
		code, err := onHost.Run(ctx, c)
		codes <- code
		return code, err
	}})
	conn, err := c.Open(Request{Command: script("trap '' HUP; echo ready; sleep 3600")})
	if err != nil {
		t.Fatal(err)
	}
	_, _ = ReadFrames(conn, func(f Frame) error {
		if len(f.Data) > 0 {
			return conn.Close()
		}
		return nil
	})
	if code := <-codes; code != 137 {
		t.Errorf("the exit code is %d", code)
	}
}

func TestStepRunsOnceWithinItsTimeout(t *testing.T) {
	t.Parallel()
	c := start(t, &Server{Config: Config{Debug: true, Timeout: time.Millisecond}, Run: onHost.Run, RunStep: func(ctx context.Context, _ io.Writer) error {
		<-ctx.Done()
		return nil
	}})
	first, _, _ := run(c, Request{Command: script("echo shell")})
	second, _, _ := run(c, Request{Command: script("echo shell")})
	if !strings.HasSuffix(first, "its timeout of 1ms expired\nshell\n") || second != "shell\n" {
		t.Errorf("the shells show %q and %q", first, second)
	}
}

// A step can replace its server, so the agent must survive any stream.
func FuzzReadFrames(f *testing.F) {
	f.Add([]byte("{\"Data\":\"YQ==\"}\n{}\n{\"ExitCode\":1}\n"))
	f.Add([]byte(`{"Data":"` + strings.Repeat("A", 2*maxLine) + `"}`))
	f.Fuzz(func(t *testing.T, stream []byte) {
		_, _ = ReadFrames(bytes.NewReader(stream), func(f Frame) error {
			if len(f.Data) > maxLine {
				t.Errorf("a frame has %d bytes", len(f.Data))
			}
			return nil
		})
	})
}
