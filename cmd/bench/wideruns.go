package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
	"github.com/slipway-ci/slipway/shared/base/retry"
)

const processSteps = "defaults: { executor: process, timeout: 30m }\n"

// buildLog returns text with the mix of a real build: paths, hashes, quotes, tabs, colors and a few other characters than ASCII.
func buildLog(size int) []byte {
	rng := rand.New(rand.NewPCG(1, 1))
	words := strings.Fields("api cache client config handler index parser queue render router schema server store worker")
	formats := []string{
		"[%[3]d/9000] Building CXX object src/%[1]s/CMakeFiles/%[2]s.dir/%[1]s_%[2]s_%[3]d.cpp.o\n",
		"ok  \tgithub.com/acme/shop/internal/%s/%s\t0.%03ds\n",
		"2026-01-02T15:04:05.%03[3]dZ level=INFO msg=\"handled %[1]s request\" route=/%[2]s trace=%016[4]x\n",
		"    at Object.%s (/workspace/node_modules/%s/lib/index.js:%d:17)\n",
		"=== RUN   Test%s/%s_with_%d_items\n",
		"\x1b[1m\x1b[32m   Compiling\x1b[0m %s-%s v0.%d.1\n",
		"  ✓ %s renders the %s (%d ms)\n",
	}
	text := make([]byte, 0, size+200)
	for len(text) < size {
		format := formats[rng.IntN(len(formats))]
		args := []any{words[rng.IntN(len(words))], words[rng.IntN(len(words))], rng.IntN(1000), rng.Uint64()}
		if !strings.Contains(format, "[4]") {
			args = args[:3]
		}
		text = fmt.Appendf(text, format, args...)
	}
	return text
}

func wideLogs(ctx context.Context, w *wideRound) error {
	file := filepath.Join(w.dir, "log")
	err := os.WriteFile(file, buildLog(w.size*1e6), 0o600)
	if err == nil {
		_, err = w.shell(ctx, "zstd -q log")
	}
	if err != nil {
		return err
	}
	run, err := w.pass(ctx, processSteps+fmt.Sprintf("steps: [{ id: s, run: cat %s }]", file), nil)
	if err != nil {
		return err
	}
	search := func(query string, isRegex bool) func(context.Context) error {
		return func(ctx context.Context) error {
			var res struct {
				Cursor string
				Done   bool
			}
			for !res.Done {
				err := w.call(ctx, "LogService/SearchLog", object{"run": run.GetId(), "step": "s", "query": query, "regex": isRegex, "cursor": res.Cursor}, &res)
				if err != nil {
					return err
				}
			}
			return nil
		}
	}
	const grep = "zstdcat log.zst | { grep -c %s || true; }"
	step := run.GetId() + "/s"
	return w.measure(ctx,
		operation{name: "logs", run: w.cli(w.dir, "logs", step), plain: fmt.Sprintf(grep, "segfault")},
		operation{name: "logs --raw", run: w.cli(w.dir, "logs", step, "--raw"), plain: fmt.Sprintf(grep, "segfault")},
		operation{name: "page: SearchLog", run: search("segfault", false), plain: fmt.Sprintf(grep, "-i segfault")},
		operation{name: "page: SearchLog, an expression", run: search("segfault at [0-9]+", true), plain: fmt.Sprintf(grep, "-iE 'segfault at [0-9]+'")},
		w.read("logs --tail 100", step),
		w.pageCall("RunService/ReadLog", object{"run": run.GetId(), "step": "s", "tail": 1000}),
	)
}

func wideFollow(ctx context.Context, w *wideRound) error {
	var workflow strings.Builder
	workflow.WriteString(processSteps + "steps:\n")
	for i := range w.size {
		fmt.Fprintf(&workflow, "  - { id: s%d, needs: [], run: echo done }\n", i)
	}
	var run *pb.Run
	err := w.measure(ctx, operation{name: "page: a run that it follows", linear: true, run: func(ctx context.Context) (err error) {
		run, err = w.submit(ctx, workflow.String())
		if err != nil {
			return err
		}
		return w.followAsPage(ctx, run.GetId())
	}})
	if err != nil {
		return err
	}
	return w.measure(ctx,
		operation{name: "runs show", linear: true, run: w.cli(w.dir, "runs", "show", run.GetId())},
		operation{name: "logs of a run", linear: true, run: w.cli(w.dir, "logs", run.GetId())},
		w.read("step why", run.GetId()+"/s0"),
	)
}

// followAsPage polls like useRun.ts.
func (w *wideRound) followAsPage(ctx context.Context, run string) error {
	request := object{"run": run}
	var known []string
	for {
		var res struct {
			Run     struct{ Final bool }
			Index   string
			Version string `json:"steps_version"`
		}
		err := w.call(ctx, "RunService/WatchRun", request, &res)
		if err != nil || res.Run.Final {
			return err
		}
		request = object{"run": run, "index": res.Index, "wait_seconds": 2}
		if res.Version != "" {
			known = slices.Insert(known[:min(len(known), 7)], 0, res.Version)
			request["known_steps"] = known
		}
		if !retry.Pause(ctx, time.Duration(50+w.size/4)*time.Millisecond) {
			return ctx.Err()
		}
	}
}

func commitOf(n int) string { return fmt.Sprintf("%x", sha256.Sum256(fmt.Append(nil, n)))[:40] }

func wideHistory(ctx context.Context, w *wideRound) error {
	g, submitting := errgroup.WithContext(ctx)
	g.SetLimit(8)
	for n := w.previous; n < w.size; n++ {
		g.Go(func() error {
			_, err := w.runs.SubmitRun(submitting, &pb.SubmitRunRequest{
				WorkflowYaml: processSteps + "name: old\nsteps: [{ id: s, run: 'true', skip: history }]", Repo: "https://git.example.invalid/acme/shop",
				Sha: commitOf(n), Branch: fmt.Sprint("topic-", n/5), Labels: map[string]string{"order": fmt.Sprint(n)},
			})
			return err
		})
	}
	err := g.Wait()
	if err == nil {
		err = await(ctx, "the runs are archived", func() (bool, error) { return int(w.archived.Load()) >= w.size-recentRuns, nil })
	}
	if err != nil || !retry.Pause(ctx, time.Second) { // for the end of the last batch
		return err
	}
	first := func(op operation) operation { // later calls find the bucket's objects in memory
		op.repeat = 1
		return op
	}
	return w.measure(ctx,
		first(w.read("runs ls --sha", commitOf(-1))),
		first(w.read("runs show "+commitOf(7)[:10])),
		w.read("runs ls --branch topic-1"),
		w.read("runs ls --label order=7"),
		w.read("runs ls --state running"),
		w.read("runs ls"),
		w.read("tests --sha", commitOf(7)),
		first(w.read("search topic-1")),
		first(w.read("usage")),
		w.read("audit ls"),
		w.read("cluster status"),
		w.pageCall("DashboardService/GetHome", object{"workflows": true}),
		w.pageCall("DashboardService/GetRunStats", object{"tenant": "default", "workflow": "old"}),
		w.pageCall("SearchService/Search", object{"query": "topic"}),
	)
}
