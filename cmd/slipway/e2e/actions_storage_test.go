//go:build e2e

package e2e

import (
	"archive/zip"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// toolkitMain runs its input as a script that has GitHub's clients. Like a job of a forge, it
// starts with a server URL for which the cache client chooses version 1 and the artifact client refuses to work.
const toolkitMain = `const { artifact, cache, core } = require("./clients.js");
const fs = require("fs"), assert = require("assert"), crypto = require("crypto");
const read = (file) => fs.readFileSync(file, "utf8");
const sum = (file) => crypto.createHash("sha256").update(fs.readFileSync(file)).digest("hex");
const download = async (name, path) => {
  const { id, digest } = (await artifact.getArtifact(name)).artifact;
  assert(!(await artifact.downloadArtifact(id, { path, expectedHash: digest })).digestMismatch);
};
process.env.GITHUB_SERVER_URL = "https://git.test";
eval("(async () => {" + core.getInput("script") + "\n})()").catch((err) => core.setFailed(err.stack));
`

const storageJobs = `
  save:
    runs-on: ubuntu-latest
    permissions: { id-token: write }
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            fs.writeFileSync("big", crypto.randomBytes(9 << 20)); // two blocks
            fs.writeFileSync("sum", sum("big"));
            fs.writeFileSync("note é.txt", "first");
            await artifact.uploadArtifact("dist", ["big", "sum"], ".", { compressionLevel: 0, retentionDays: 3 });
            await artifact.uploadArtifact("", ["note é.txt"], ".", { skipArchive: true });
            await artifact.uploadArtifact("note", ["note é.txt"], ".");
            await assert.rejects(artifact.uploadArtifact("dist", ["sum"], "."), /already exists/);

            fs.truncateSync("big", 300000);
            fs.writeFileSync("sum", sum("big"));
            assert(await cache.saveCache(["big", "sum"], "Deps-1", { uploadChunkSize: 100000 }) > 0);
            process.env.GITHUB_SERVER_URL = "https://github.com";
            assert(await cache.saveCache(["sum"], "Sum-1") > 0);
            assert.equal(await cache.saveCache(["big", "sum"], "Deps-1"), -1);
            fs.writeFileSync(process.env.RUNNER_TEMP + "/where", process.cwd());
            assert(await cache.saveCache([process.cwd() + "/sum", process.env.RUNNER_TEMP + "/where"], "Absolute") > 0);

            const claims = JSON.parse(Buffer.from((await core.getIDToken("sts.test")).split(".")[1], "base64url"));
            assert.deepEqual([claims.aud, claims.tenant, claims.trust, claims.step], ["sts.test", "shop", "member", "save"]);
      - run: |
          wget -qO- --header "Authorization: bearer $ACTIONS_ID_TOKEN_REQUEST_TOKEN" "$ACTIONS_ID_TOKEN_REQUEST_URL"
          echo "token $ACTIONS_ID_TOKEN_REQUEST_TOKEN"
  restore:
    needs: save
    runs-on: ubuntu-latest
    env: { ABSENT: "${{ secrets.ABSENT }}" }
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            assert.equal(process.env.ABSENT, "");
            await assert.rejects(core.getIDToken());
            const headers = { Authorization: "Bearer " + process.env.ACTIONS_RUNTIME_TOKEN };
            assert.equal((await fetch(process.env.ACTIONS_RUNTIME_URL + "_slipway/id-token", { headers })).status, 403);

            assert.equal(await cache.restoreCache(["sum"], "Deps-1"), undefined);
            assert.equal(await cache.restoreCache(["sum"], "Sum-1"), "Sum-1");
            process.env.GITHUB_SERVER_URL = "https://github.com";
            assert.equal(await cache.restoreCache(["big", "sum"], "Deps-2", ["deps-"]), "Deps-1");
            assert.equal(sum("big"), read("sum"));
            assert.equal(await cache.restoreCache([process.cwd() + "/sum", process.env.RUNNER_TEMP + "/where"], "Absolute"), "Absolute");
            assert.equal(read(process.env.RUNNER_TEMP + "/where"), process.cwd());
  boxed:
    needs: save
    runs-on: ubuntu-latest
    container: ` + shopBase + `
    steps:
      - uses: acme/toolkit@v1
        with:
          script: |
            await download("dist", "in");
            assert.equal(sum("in/big"), read("in/sum"));
            await download("note é.txt", "in");
            assert.equal(read("in/note é.txt"), "first");
            await artifact.deleteArtifact("note");
            fs.writeFileSync("note.txt", "second");
            await artifact.uploadArtifact("note", ["note.txt"], ".");
            assert.deepEqual((await artifact.listArtifacts()).artifacts.map((a) => a.name), ["note", "note é.txt", "dist"]);
`

// publishToolkit publishes toolkitMain as acme/toolkit@v1.
func (f *actionsFleet) publishToolkit(t *testing.T) {
	clients, err := os.ReadFile(needs.Cached(t, "actions-clients-1/clients.js", ".ci/install/actions-clients"))
	if err != nil {
		t.Fatal(err)
	}
	f.publish("acme/toolkit", map[string]string{
		"action.yml": "inputs: { script: { description: a script } }\nruns: { using: node20, main: main.js }",
		"main.js":    toolkitMain, "clients.js": string(clients),
	}, "v1")
}

// actionsStorage uses GitHub's own clients for caches, artifacts and ID tokens.
func actionsStorage(t *testing.T, f *actionsFleet) {
	f.publishToolkit(t)
	r := f.run(actionsWorkflow(storageJobs), "--tenant", "shop")
	if r.State != "passed" {
		t.Fatalf("the run is %s: %s", r.State, f.allLogs(r))
	}
	if log := f.rawLog(r.ID + "/save"); !strings.Contains(log, `{"value":"***"}`+"\ntoken ***") || strings.Contains(log, "eyJ") {
		t.Errorf("the log shows a token:\n%s", log)
	}

	var listed struct {
		Artifacts []struct {
			Step, Path string
			ExpiresAt  string `json:"expires_at"`
			Expired    bool
		}
	}
	res := f.must("artifact", "ls", r.ID, "-o", "json")
	if err := json.Unmarshal([]byte(res.stdout), &listed); err != nil {
		t.Fatal(err, res)
	}
	var got []string
	for _, a := range listed.Artifacts {
		if !strings.HasPrefix(a.Path, "_reports/") {
			got = append(got, fmt.Sprintf("%s/%s expires=%t expired=%t", a.Step, a.Path, a.ExpiresAt != "", a.Expired))
		}
	}
	want := []string{
		"boxed/note.zip expires=false expired=false", "save/dist.zip expires=true expired=false",
		"save/note é.txt expires=false expired=false", "save/note.zip expires=true expired=true",
	}
	if slices.Sort(got); !slices.Equal(got, want) {
		t.Errorf("the run's artifacts are %q, want %q", got, want)
	}
	f.must("artifact", "get", r.ID, "note.zip", "--to", f.path("note.zip"))
	archive, err := zip.OpenReader(f.path("note.zip"))
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	if note, err := fs.ReadFile(archive, "note.txt"); string(note) != "second" {
		t.Errorf("the overwritten artifact has %q: %v", note, err)
	}
	debugJobStorage(t, f)
}
