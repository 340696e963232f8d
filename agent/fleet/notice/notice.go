// Package notice waits for the word that a host will soon be taken away: by a file or a
// command of its own, or by the metadata service of EC2 (spot interruption, rebalance
// recommendation, termination by an auto-scaling group).
package notice

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"time"
)

const (
	// every is the pause between looks; two minutes are left after a spot notice.
	every = 5 * time.Second
	// within bounds one look.
	within = 10 * time.Second
	// maxWhy bounds what is taken from a file or a command, in bytes.
	maxWhy = 200
)

// Notice says that the host goes.
type Notice struct {
	Why string
	At  time.Time // when; zero when nobody says
}

// Config says where notices come from; empty fields are not looked at.
type Config struct {
	File    string   // the host goes once it is there
	Command []string // the host goes once it ends with 0
	EC2     string   // base URL of the metadata service
	Log     *slog.Logger
	// IgnoresRebalance reports whether the host stays despite a rebalance recommendation. It is optional.
	IgnoresRebalance func() bool
}

// Await returns the first notice; false when ctx ends before, or there is nothing to
// look at.
func Await(ctx context.Context, cfg Config) (Notice, bool) {
	return cfg.await(ctx, func(Notice) bool { return true })
}

// AwaitTime returns the first notice that says when. It may follow one that does not, as a
// spot interruption does a recommendation to leave.
func AwaitTime(ctx context.Context, cfg Config) (Notice, bool) {
	return cfg.await(ctx, func(n Notice) bool { return !n.At.IsZero() })
}

func (c Config) await(ctx context.Context, enough func(Notice) bool) (Notice, bool) {
	var looks []func(context.Context) (*Notice, error)
	if c.File != "" {
		looks = append(looks, c.file)
	}
	if len(c.Command) > 0 {
		looks = append(looks, c.command)
	}
	if c.EC2 != "" {
		looks = append(looks, (&ec2{base: strings.TrimRight(c.EC2, "/"), ignoresRebalance: c.IgnoresRebalance}).look)
	}
	if len(looks) == 0 {
		return Notice{}, false
	}
	tick := time.NewTicker(every)
	defer tick.Stop()
	said := "" // a source that stays away is told of once
	for {
		for _, look := range looks {
			n, err := bounded(ctx, look)
			if err != nil && err.Error() != said && ctx.Err() == nil {
				said = err.Error()
				c.Log.Warn("cannot check whether this host will be terminated", "error", err)
			}
			if n != nil && enough(*n) {
				return *n, true
			}
		}
		select {
		case <-ctx.Done():
			return Notice{}, false
		case <-tick.C:
		}
	}
}

func bounded(ctx context.Context, look func(context.Context) (*Notice, error)) (*Notice, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return look(ctx)
}

func (c Config) file(context.Context) (*Notice, error) {
	text, err := os.ReadFile(c.File)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("cannot read the notice: %w", err)
	}
	return parse(string(text), c.File+" is there")
}

func (c Config) command(ctx context.Context) (*Notice, error) {
	cmd := exec.CommandContext(ctx, c.Command[0], c.Command[1:]...)
	cmd.WaitDelay = time.Second // what it has left behind may hold its output open
	out, err := cmd.Output()
	if errors.Is(err, exec.ErrWaitDelay) {
		err = nil // it ended with 0
	}
	exit, isExit := errors.AsType[*exec.ExitError](err)
	switch {
	case isExit && exit.Exited():
		return nil, nil // it stays
	case err != nil:
		return nil, fmt.Errorf("cannot query %s: %w", c.Command[0], err)
	}
	return parse(string(out), c.Command[0]+" says so")
}

var deadlineLine = regexp.MustCompile(`(?im)^[ \t]*deadline[ \t]*[:=](.*)$`)

// parse reads the text of a file or a command. An invalid deadline is an error beside a notice without a time.
func parse(text, defaultReason string) (*Notice, error) {
	n := &Notice{Why: why(deadlineLine.ReplaceAllString(text, ""), defaultReason)}
	match := deadlineLine.FindStringSubmatch(text)
	if match == nil {
		return n, nil
	}
	value := strings.Trim(match[1], " \t\r\"'")
	at, err := time.Parse(time.RFC3339, strings.Replace(value, " ", "T", 1))
	if err != nil {
		return n, fmt.Errorf("ignoring the deadline %.40q of the notice: write an RFC 3339 time, such as 2027-01-31T12:00:00Z", value)
	}
	n.At = at
	return n, nil
}

func why(text, otherwise string) string {
	text = strings.Join(strings.Fields(text), " ")
	if text == "" {
		return otherwise
	}
	return strings.ToValidUTF8(text[:min(len(text), maxWhy)], "")
}
