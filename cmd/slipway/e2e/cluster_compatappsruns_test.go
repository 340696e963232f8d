//go:build e2e && compat

package e2e

import (
	"fmt"
	"strings"
)

// heldJobs has a job that runs through the upgrade with a service of the image %[1]s, and one that starts afterwards.
const heldJobs = `
  held:
    runs-on: ubuntu-latest
    services: { web: { image: "%[1]s", command: httpd -f -h /etc, ports: ["8080:80"] } }
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            fs.writeFileSync("early", "${{ vars.REGION }}");
            await artifact.uploadArtifact("early", ["early"], ".");
            assert(await cache.saveCache(["early"], "early") > 0);
      - run: '` + awaitSignal + `'
      - run: |
          wget -qO- localhost:8080/passwd
          printf 'FROM %[1]s\nCOPY early /\n' >Dockerfile
          docker build -q -t $SLIPWAY_REGISTRY/late:1 .
          docker push -q $SLIPWAY_REGISTRY/late:1
          docker run --rm -v $PWD:/w $SLIPWAY_REGISTRY/late:1 cp /early /w/late
      - { uses: acme/toolkit@v1, with: { script: 'await artifact.uploadArtifact("late", ["late"], ".")' } }
  after:
    needs: held
    runs-on: ubuntu-latest
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            assert.equal(await cache.restoreCache(["early"], "early"), "early");
            await download("early", "in");
            await download("late", "in");
      - run: echo "found $(cat early) $(cat in/early) $(cat in/late) $(docker run --rm $SLIPWAY_REGISTRY/late:1 cat /early)"
`

// startActionsJob submits heldJobs and returns the run.
func (u *appsUpgrade) startActionsJob() string {
	u.t.Helper()
	configureActions(u.t, u.f).publishToolkit(u.t)
	u.f.must("var", "set", "REGION", "north")
	return u.f.submit(actionsWorkflow(fmt.Sprintf(heldJobs, u.base))).ID
}

func (u *appsUpgrade) finishActionsJob(run string) {
	u.t.Helper()
	u.f.signal(run, "held")
	u.f.awaitPass(run)
	held := u.f.show(run).step(u.t, "held")
	if len(held.Attempts) != 1 {
		u.t.Errorf("the job that ran through the upgrade was retried: %+v", held)
	}
	u.f.do("logs", run+"/after").want(u.t, 0, "found north north north north")
}

// overwrites is the number of files that the Dockerfile replaces with others of the same size. The
// release loses those whose times are equal too, which depends on the clock.
const overwrites = 8

const overwriteWorkflow = `timeout: 10m
steps:
  - { id: image, build: { name: shop } }
  - id: look
    image: ${{ steps.image.outputs.ref }}
    checkout: false
    env: { REGION: "${{ vars.REGION }}" }
    run: test "$REGION" = north; cat /app/*.conf
`

// buildWithRelease builds the service's image, and leaves its wrong layers in the caches.
func (u *appsUpgrade) buildWithRelease() {
	u.t.Helper()
	files := map[string]string{".slipway/workflow.yaml": overwriteWorkflow, "Dockerfile": "FROM " + u.base + "\nCOPY . /app\n"}
	for i := range overwrites {
		name := fmt.Sprint(i, ".conf")
		files[name] = "db=test\n"
		files[name+".prod"] = "db=prod\n"
		files["Dockerfile"] += fmt.Sprintf("COPY %s.prod /app/%[1]s\n", name)
	}
	u.code = u.f.newRepo(files)
	const tries = 4
	for try := range tries {
		u.code.commit(map[string]string{"try": fmt.Sprint(try)})
		image, replaced := u.build()
		u.image = image
		if replaced < overwrites {
			u.t.Logf("the release lost %d of %d overwrites", overwrites-replaced, overwrites)
			return
		}
	}
	u.t.Log("the release lost no overwrite on this host, so its caches have no wrong layer")
}

// build returns the image, and how many of its files have their new content.
func (u *appsUpgrade) build(flags ...string) (image string, replaced int) {
	u.t.Helper()
	var r runJSON
	u.f.in(u.code.dir, append([]string{"run", "--local", "-o", "json"}, flags...)...).want(u.t, 0).decode(u.t, &r)
	u.f.awaitPass(r.ID)
	return u.f.show(r.ID).step(u.t, "image").Outputs["ref"], strings.Count(u.f.rawLog(r.ID+"/look"), "db=prod")
}

func (u *appsUpgrade) buildsCorrectly(flags ...string) {
	u.t.Helper()
	_, replaced := u.build(flags...)
	if replaced != overwrites {
		u.t.Errorf("the rebuilt image has the old content in %d of %d replaced files", overwrites-replaced, overwrites)
	}
}
