package testsplit

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"
)

const (
	answerPoll = 20 * time.Millisecond
	// slowAnswer is when the command says what it waits for.
	slowAnswer = 15 * time.Second
)

// ask returns the plan for a list. It waits for as long as the cluster is unavailable: a plan of
// its own could differ from that of another shard.
func (c *Command) ask(ctx context.Context, dir string, req Request) (Answer, error) {
	err := writeRequest(dir, req)
	if err != nil {
		return Answer{}, err
	}
	data, err := c.awaitAnswer(ctx, dir)
	if err != nil {
		return Answer{}, err
	}
	var a Answer
	err = json.Unmarshal(data, &a)
	switch {
	case err != nil:
		return a, fmt.Errorf("cannot read the plan: %w", err)
	case a.Error != "":
		return a, errors.New(a.Error)
	case len(a.Shards) != len(req.Tests):
		return a, fmt.Errorf("the plan has %d tests instead of %d", len(a.Shards), len(req.Tests))
	}
	return a, nil
}

// writeRequest creates the complete file in one operation, unless an earlier call has left the same.
func writeRequest(dir string, req Request) error {
	data, err := json.Marshal(req)
	if err != nil {
		return err
	}
	if len(data) > MaxBytes {
		return errTooLong
	}
	f, err := os.CreateTemp(dir, "split-*.tmp")
	if err != nil {
		return fmt.Errorf("cannot request the plan: %w", err)
	}
	defer os.Remove(f.Name())
	_, err = f.Write(data)
	err = errors.Join(err, f.Chmod(0o644), f.Close()) // the agent may be another user
	path := filepath.Join(dir, RequestFile)
	if err == nil {
		err = os.Link(f.Name(), path)
	}
	if errors.Is(err, fs.ErrExist) {
		var earlier []byte
		earlier, err = os.ReadFile(path)
		if err == nil && !bytes.Equal(earlier, data) {
			return errors.New("this step has already split another list; join the lists, or use a step for each")
		}
	}
	if err != nil {
		return fmt.Errorf("cannot request the plan: %w", err)
	}
	return nil
}

func (c *Command) awaitAnswer(ctx context.Context, dir string) ([]byte, error) {
	slow := time.After(slowAnswer)
	for {
		data, err := os.ReadFile(filepath.Join(dir, AnswerFile))
		if !errors.Is(err, fs.ErrNotExist) {
			return data, err
		}
		select {
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		case <-slow:
			fmt.Fprintln(c.Stderr, "still waiting for the plan; the agent or the coordinators may be unavailable")
		case <-time.After(answerPoll):
		}
	}
}
