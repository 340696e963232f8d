//go:build e2e

package e2e

import (
	"strings"
	"testing"
)

func actionsShell(t *testing.T, f *actionsFleet) {
	const steps = `
    needs: first
    runs-on: ubuntu-latest
    permissions: { id-token: write, contents: write }
    steps:
      - run: mkdir sub; echo EARLIER=${{ needs.first.outputs.word }} >>$GITHUB_ENV
      - { run: "echo left >file; exit 4", working-directory: sub, env: { OWN: own } }
      - { run: rm -r sub, if: always() }`
	r := f.submit(actionsWorkflow(`
  first:
    runs-on: ubuntu-latest
    outputs: { word: "${{ steps.wait.outputs.word }}" }
    steps: [{ id: wait, run: 'echo waiting; echo .; until [ -e go ]; do sleep 0.1; done' }]
  plain:`+steps+`
  boxed:
    container: `+shopBase+steps), "--tenant", "shop")
	f.awaitLog(r.ID+"/first", "\nwaiting")
	f.inStep(r.ID+"/first", "echo word=typed >>$GITHUB_OUTPUT; echo $GITHUB_JOB", "first\n").ends(t, 0)
	f.do("step", "shell", r.ID+"/first", "--", "touch", "go")
	f.wait(r.ID)

	const script = `echo $EARLIER $OWN $(cat file) $(pwd | cut -d/ -f2) $ACTIONS_CACHE_MODE $ACTIONS_ID_TOKEN_REQUEST_URL; exit 3`
	for job, root := range map[string]string{"plain": "home", "boxed": "__w"} {
		res := f.inStep(r.ID+"/"+job, script, "typed own left "+root+" read\n", "--run")
		res.ends(t, 3, "lacks ID tokens, write access of GITHUB_TOKEN", "exited with code 4")
		f.debugRunIn(res.stderr)
	}
	p := f.inTmux("step", "shell", r.ID+"/boxed", "--run")
	p.await("slipway: the step failed")
	p.resizeAndExit()
	f.debugRunIn(p.screen())

	const push = `i=$SLIPWAY_REGISTRY/base; { docker pull -q $i:1 && docker tag $i:1 $i:debug && docker push $i:debug; } >&2`
	res := f.inStep(r.ID+"/plain", push, "", "--no-run")
	if res.code == 0 || !strings.Contains(res.stderr, "The push refers") {
		t.Errorf("want a refused push: %s", res)
	}
	f.debugRunIn(res.stderr)
}

// debugJobStorage checks that a debug run downloads the artifacts of its original, and can neither delete them nor save a cache.
func debugJobStorage(t *testing.T, f *actionsFleet) {
	r := f.passes(actionsWorkflow(`
  up:
    runs-on: ubuntu-latest
    steps: [{ uses: acme/toolkit@v1, with: { script: 'fs.writeFileSync("f", "uploaded"); await artifact.uploadArtifact("a", ["f"], ".")' } }]
  down:
    needs: up
    runs-on: ubuntu-latest
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            await download("a", ".");
            if (process.env.ACTIONS_CACHE_MODE != "read") return;
            delete process.env.ACTIONS_CACHE_MODE; // so that the server decides
            fs.appendFileSync("f", " and checked");
            await assert.rejects(artifact.deleteArtifact("a"));
            assert.equal(await cache.saveCache(["f"], "debug"), -1);
`), "--tenant", "shop")
	res := f.inStep(r.ID+"/down", "cat f", "uploaded and checked")
	res.ends(t, 0, "the step passed")
	f.debugRunIn(res.stderr)
}
