//go:build e2e

package e2e

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/slipway-ci/slipway/shared/base/testkit"
)

// queuedSteps is a workflow that no agent takes.
const queuedSteps = "steps: [{ id: s, queue: nobody, executor: process, run: exit 0 }]\n"

// plainClient calls the API as curl does, without a header of Slipway's.
type plainClient struct {
	url, token string
	http       *http.Client
}

type plainRequest map[string]string

// plainResponse has the fields that a history needs, from any method.
type plainResponse struct {
	Run struct {
		ID, State string
		Round     int
	}
	Events []struct{ Round int }
}

// post makes one call. transient reports that it should be repeated. An unknown run is an empty response.
func (c *plainClient) post(method string, request plainRequest) (out plainResponse, transient bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	body, _ := json.Marshal(request) // it has only strings
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, c.url+"/slipway.v1."+method, bytes.NewReader(body))
	if err != nil {
		return out, false, err
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("Authorization", "Bearer "+c.token)
	res, err := c.http.Do(req)
	if err != nil {
		return out, true, err
	}
	defer res.Body.Close()
	body, err = io.ReadAll(res.Body)
	switch {
	case err != nil:
		return out, true, err
	case res.Header.Get("Slipway-Stale") != "":
		return out, true, errors.New("there is no leader")
	case res.StatusCode == http.StatusNotFound:
		return out, false, nil
	case res.StatusCode != http.StatusOK:
		transient = res.StatusCode >= http.StatusBadGateway || res.StatusCode == http.StatusTooManyRequests
		return out, transient, fmt.Errorf("%s: %s: %s", method, res.Status, body)
	}
	err = json.Unmarshal(body, &out)
	return out, err != nil, err // a killed coordinator can truncate it
}

func (c *plainClient) call(method string, request plainRequest) (plainResponse, error) {
	deadline := time.Now().Add(patience)
	retries := time.Tick(50 * time.Millisecond)
	for {
		out, transient, err := c.post(method, request)
		if !transient || time.Now().After(deadline) {
			return out, err
		}
		<-retries
	}
}

// runRegister is the state of one run in runModel.
type runRegister struct {
	id       string
	round    int
	canceled bool
}

// runModel is a run on a single machine. An operation's input is its method.
var runModel = porcupine.Model{
	Init: func() any { return runRegister{} },
	Step: func(before, method, output any) (bool, any) {
		run := before.(runRegister)
		out := output.(plainResponse)
		switch method {
		case "RunService/SubmitRun":
			run = cmp.Or(run, runRegister{id: out.Run.ID, round: 1})
		case "RunService/CancelRun":
			run.canceled = true
		case "RunService/RetryRun":
			run = runRegister{id: run.id, round: run.round + 1}
		case "EventService/ListEvents":
			return len(out.Events) > 0 && out.Events[len(out.Events)-1].Round == run.round, run
		default:
			return run == runRegister{out.Run.ID, out.Run.Round, strings.HasPrefix(out.Run.State, "cancel")}, run
		}
		return out.Run.ID == run.id, run
	},
}

// runHistory records the calls about one run.
type runHistory struct {
	client *plainClient
	begun  time.Time
	mu     sync.Mutex
	ops    []porcupine.Operation
	err    error
}

func (h *runHistory) call(method string, request plainRequest) plainResponse {
	sent := time.Since(h.begun)
	out, err := h.client.call(method, request)
	op := porcupine.Operation{Input: method, Output: out, Call: int64(sent), Return: int64(time.Since(h.begun))}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ops = append(h.ops, op)
	h.err = errors.Join(h.err, err)
	return out
}

// exerciseRun submits, cancels and retries a run beside a second reader, and checks the history.
func exerciseRun(c *plainClient, key string) error {
	h := &runHistory{client: c, begun: time.Now()}
	submit := plainRequest{"workflow_yaml": queuedSteps, "idempotency_key": key}
	run := h.call("RunService/SubmitRun", submit).Run.ID
	read := func() {
		h.call("RunService/WatchRun", plainRequest{"run": run})
		h.call("EventService/ListEvents", plainRequest{"run": run, "from": "0"})
	}
	var reader sync.WaitGroup
	polls := time.Tick(10 * time.Millisecond)
	for round := range 2 {
		reader.Go(read)
		h.call("RunService/CancelRun", plainRequest{"run": run, "idempotency_key": fmt.Sprint(key, "-cancel-", round)})
		for h.call("RunService/GetRun", plainRequest{"run": run}).Run.State == "canceling" && time.Since(h.begun) < 3*patience {
			<-polls
		}
		reader.Go(read)
		h.call("RunService/RetryRun", plainRequest{"run": run, "idempotency_key": fmt.Sprint(key, "-retry-", round)})
		read()
	}
	h.call("RunService/SubmitRun", submit)
	reader.Wait()
	if h.err == nil && !porcupine.CheckOperations(runModel, h.ops) {
		return fmt.Errorf("the history of run %s is not linearizable: %v", run, h.ops)
	}
	return h.err
}

// checkedHistory counts the runs that exerciseRun has checked.
type checkedHistory struct {
	runs atomic.Int64
	stop func()
}

const historyClients = 6

func recordHistory(t *testing.T, c *plainClient) *checkedHistory {
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	h := &checkedHistory{stop: func() {
		cancel()
		clients.Wait()
	}}
	for client := range historyClients {
		clients.Go(func() {
			for n := 0; ctx.Err() == nil; n++ {
				err := exerciseRun(c, fmt.Sprintf("%d-%d", client, n))
				if err != nil {
					t.Error(err)
					cancel()
				}
				h.runs.Add(1)
			}
		})
	}
	return h
}

// awaitProgress waits for a run that began after the call.
func (h *checkedHistory) awaitProgress(t *testing.T) {
	t.Helper()
	want := h.runs.Load() + historyClients + 1
	testkit.Within(t, patience, "the HTTP clients make progress", func() bool { return t.Failed() || h.runs.Load() >= want })
	if t.Failed() {
		t.FailNow()
	}
}
