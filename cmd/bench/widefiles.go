package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
)

// writeTree writes the round's number of files below "tree", as text that compresses to about half.
func (w *wideRound) writeTree(meanSize int) (dir string, _ error) {
	dir = filepath.Join(w.dir, "tree")
	rng := rand.New(rand.NewPCG(uint64(w.size), 1))
	for i := range w.size {
		var text []byte
		for size := rng.IntN(2 * meanSize); len(text) <= size; {
			text = fmt.Appendf(text, "%016x\n", rng.Uint64())
		}
		name := filepath.Join(dir, fmt.Sprintf("src/p%d/d%d/f%d.js", i/1000, i/50, i))
		err := os.MkdirAll(filepath.Dir(name), 0o755)
		if err == nil {
			err = os.WriteFile(name, text, 0o644)
		}
		if err != nil {
			return "", err
		}
	}
	return dir, nil
}

// passing returns an operation that runs a workflow of process steps.
func (w *wideRound) passing(format string, args ...any) func(context.Context) error {
	return func(ctx context.Context) error {
		_, err := w.pass(ctx, processSteps+fmt.Sprintf(format, args...), nil)
		return err
	}
}

// plainTransfer returns a script that moves the tree through the bucket to a directory.
func (w *wideRound) plainTransfer(to string) string {
	curl := fmt.Sprintf("curl -fsS --aws-sigv4 aws:amz:us-east-1:s3 -u %s:%s -H x-amz-content-sha256:UNSIGNED-PAYLOAD %s/%[1]s/plain", wideBucket, wideKey, w.proxy.URL)
	return fmt.Sprintf("mkdir %s; tar -c -C tree . | zstd -qfo plain.zst; %s -T plain.zst; %[2]s | zstd -d | tar -x -C %[1]s", to, curl)
}

func wideArtifacts(ctx context.Context, w *wideRound) error {
	tree, err := w.writeTree(600)
	if err != nil {
		return err
	}
	build := fmt.Sprintf("steps:\n  - { id: build, tags: { host: one }, run: cp -r %s dist, artifacts: [dist] }\n", tree)
	shard := "  - { id: test%d, needs: [build], inputs: [build], tags: { host: %s }, run: test -d dist/src }\n"
	shards := fmt.Sprintf(strings.Repeat(shard, 4), 1, "one", 2, "one", 3, "two", 4, "two")
	const copied = "cp -r tree built; "
	const unpacked = "; for d in b c d; do mkdir $d; zstd -dc plain.zst | tar -x -C $d; done; rm -r built a b c d"
	return w.measure(ctx,
		operation{name: "an artifact as input of four steps on two hosts", run: w.passing("%s", build+shards), plain: copied + w.plainTransfer("a") + unpacked},
		operation{
			name: "artifact get", run: w.cli(w.dir, "artifact", "get", "latest/build", "dist"),
			plain: "mkdir got; zstd -dc plain.zst | tar -x -C got",
		},
		operation{name: "artifact ls", linear: true, run: w.cli(w.dir, "artifact", "ls", "latest/build")},
	)
}

func wideSources(ctx context.Context, w *wideRound) error {
	tree, err := w.writeTree(600)
	if err != nil {
		return err
	}
	one := "defaults: { executor: process, timeout: 30m, tags: { host: one } }\nsteps:\n  - { id: s0, run: date >out0 }\n"
	five := "workspace: continue\n" + one
	for i := 1; i < 5; i++ {
		five += fmt.Sprintf("  - { id: s%d, run: cp out%d out%[1]d }\n", i, i-1)
	}
	_, err = w.shell(ctx, fmt.Sprintf(`echo '%s' >one.yaml; echo '%s' >five.yaml
cd tree; echo 0 >version; git init -qb main; git add -A; git -c gc.auto=0 commit -qm files; git repack -adq`, one, five))
	if err != nil {
		return err
	}
	run := func(file string, flags ...string) func(context.Context) error {
		return w.cli(tree, append([]string{"run", "-f", "../" + file, "--wait", "--quiet", "--timeout", "30m"}, flags...)...)
	}
	local := func(ctx context.Context) error {
		err := os.WriteFile(filepath.Join(tree, "version"), fmt.Append(nil, rand.Uint64()), 0o644)
		if err != nil {
			return err
		}
		return run("one.yaml", "--local")(ctx)
	}
	const clone = "git clone -q tree $(mktemp -d clone.XXXX)"
	err = run("one.yaml")(ctx) // fills the host's mirror
	if err == nil {
		err = w.measure(ctx,
			operation{name: "a step with a checkout", run: run("one.yaml"), plain: clone},
			operation{name: "five continued steps on one host", run: run("five.yaml"), plain: clone},
		)
	}
	for i := 0; i < 2 && err == nil; i++ { // the first uploads the commit, and the coordinator verifies that during the second
		err = local(ctx)
	}
	if err != nil {
		return err
	}
	return w.measure(ctx, operation{name: "run --local after a one-line change", run: local, plain: "git -C tree stash create; " + clone})
}

func wideCaches(ctx context.Context, w *wideRound) error {
	tree, err := w.writeTree(8 << 10)
	if err != nil {
		return err
	}
	cached := func(host string) func(context.Context) error {
		return w.passing("steps: [{ id: s, tags: { host: %s }, cache: { key: deps-%d, path: deps, remote: true }, run: test -d deps/src || cp -r %s/src deps/ }]", host, w.size, tree)
	}
	continued := func(host string) func(context.Context) error {
		return w.passing("workspace: continue\nname: on-%s-%d\nsteps:\n  - { id: build, tags: { host: one }, run: cp -r %s built }\n"+
			"  - { id: test, tags: { host: %[1]s }, run: test -d built/src }", host, w.size, tree)
	}
	err = w.measure(ctx,
		operation{name: "a step that fills and uploads a cache", run: cached("one"), plain: "cp -r tree filled; tar -c -C filled . | zstd -qo filled.zst"},
		operation{name: "a step with a warm cache", run: cached("one"), plain: "cp -a tree warm"},
		operation{name: "a step that restores a cache", run: cached("two"), plain: "mkdir restored; zstd -dc filled.zst | tar -x -C restored"},
		w.read("cache ls"),
	)
	if err != nil {
		return err
	}
	same, err := w.costOf(ctx, 1, continued("one"))
	if err != nil {
		return err
	}
	other, err := w.costOf(ctx, 1, continued("two"))
	if err != nil {
		return err
	}
	plain, err := w.shell(ctx, w.plainTransfer("moved"))
	added := other.minus(same, 1)
	added.Plain = plain.Seconds()
	w.record(operation{name: "an ancestor's workspace on another host, beyond one host"}, added)
	return err
}
