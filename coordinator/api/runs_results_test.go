package api

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/slipway-ci/slipway/coordinator/state"
	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/runs/logpath"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const reportingStep = `
name: main
params: { suite: { default: fast } }
steps:
  - { id: unit, run: x, executor: process, tests: [out/*.xml, more.xml], annotations: { text: note.txt }, id_tokens: { TOKEN: aud } }
notify: { webhook: "https://hooks.example.com/private-path" }
`

// reported finishes a run of someSHA in which the test "racy" has the given child element.
func (b *fixture) reported(racy string) *ci.Run {
	b.t.Helper()
	id := b.submit(func(r *pb.SubmitRunRequest) {
		r.WorkflowYaml, r.Repo, r.Sha = reportingStep, "https://git.example/a", someSHA
	}).GetId()
	at := b.attempt(id, "unit")
	files := []ci.Artifact{{Path: "_reports/junit/out/huge.xml", Size: 1 << 30}, {Path: "_reports/junit/out/gone.xml", Size: 1}}
	for name, text := range map[string]string{
		"_reports/junit/out/a.xml": `<testsuite name="s"><testcase name="steady"/><testcase name="racy">` + racy + `</testcase></testsuite>`,
		"_reports/text/note.txt":   "hush",
		"copy.txt":                 "hush",
		"other.txt":                "harmless",
	} {
		b.put(b.api.path(b.store.View().Run(ci.RunID(id)), "unit", at).Artifact(name), []byte(text))
		files = append(files, ci.Artifact{Path: name, Size: int64(len(text)), SHA256: fmt.Sprintf("%x", sha256.Sum256([]byte(text)))})
	}
	b.finish(id, "unit", at, 1, files...)
	b.do(&state.SetRun{Run: ci.RunID(id), State: ci.RunFailed})
	return b.store.View().Run(ci.RunID(id))
}

// answer calls a method as a user, checks the body for texts, and returns it without spaces.
func (b *fixture) answer(user, method, request string, wants ...string) string {
	b.t.Helper()
	_, body := b.post("/slipway.v1."+method, "secret-"+user, request)
	body = strings.ReplaceAll(body, " ", "")
	for _, want := range wants {
		if !strings.Contains(body, strings.ReplaceAll(want, " ", "")) {
			b.t.Errorf("%s %s lacks %s:\n%s", method, request, want, body)
		}
	}
	return body
}

func TestListTestsOfACommit(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	first, second := b.reported(`<failure message="hush"/>`), b.reported("")
	b.answer("ada", "ResultService/ListTests", fmt.Sprintf(`{"run":%q}`, second.ID),
		`"passed":2`, `"flaky":1`, "no file matches more.xml", "out/huge.xml: the file exceeds", "out/gone.xml: the file is no longer")
	b.archive(0)
	b.answer("ada", "ResultService/ListTests", `{"sha":"ABAB"}`,
		`"passed":3,"failed":1`, `"flaky":2`, `"message":"hush"`, `"agent":"builder"`, `"suite":"fast"`, string(first.ID), string(second.ID))
	for _, filter := range []string{`"result":"flaky"`, `"name":"RACY"`, `"limit":2`} {
		if body := b.answer("ada", "ResultService/ListTests", `{"sha":"abab",`+filter+`}`, "racy"); strings.Contains(body, "steady") {
			t.Errorf("%s has no effect: %s", filter, body)
		}
	}
	b.answer("ada", "ResultService/ListTests", `{"sha":"HEAD"}`, "not a commit ID")
	b.as("sue", ci.RoleAdmin, "shop")
	if body := b.answer("sue", "ResultService/ListTests", `{"sha":"abab"}`, "totals"); strings.Contains(body, "racy") {
		t.Errorf("another tenant sees the tests: %s", body)
	}
}

func TestViewersDoNotReadReportsOfStepsWithSecrets(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	id := b.reported(`<failure message="hush">hush</failure>`).ID
	b.as("vic", ci.RoleViewer, ci.DefaultTenant)
	b.as("max", ci.RoleMember, ci.DefaultTenant)
	run, file := fmt.Sprintf(`{"run":%q}`, id), fmt.Sprintf(`{"run":%q,"path":"_reports/text/note.txt"}`, id)
	for method, want := range map[string]string{"ResultService/ListTests": `"failed":1`, "ResultService/ListAnnotations": "role member"} {
		b.answer("max", method, run, "hush")
		if body := b.answer("vic", method, run, want); strings.Contains(body, "hush") || strings.Contains(body, "racy") {
			t.Errorf("a viewer reads %s", body)
		}
	}
	b.answer("max", "RunService/GetArtifact", file, `"url"`)
	b.answer("vic", "RunService/GetArtifact", file, "permission_denied")
	b.answer("vic", "RunService/GetArtifact", fmt.Sprintf(`{"run":%q,"path":"copy.txt"}`, id), "permission_denied")
	directory := fmt.Sprintf(`{"run":%q,"with_urls":true}`, id)
	b.answer("max", "RunService/ListArtifacts", directory, `"total":6`)
	b.answer("vic", "RunService/ListArtifacts", directory, "other.txt", `"total":1}`)
	b.answer("max", "AuditService/TraceCommit", `{"sha":"abab"}`, "racy")
	if body := b.answer("vic", "AuditService/TraceCommit", `{"sha":"abab"}`, "1 failed"); strings.Contains(body, "racy") {
		t.Errorf("a viewer traces %s", body)
	}
}

func TestViewersReadMaskedReports(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.reported(`<failure message="login with *** failed"/>`)
	at, m := run.Steps[0].Last(), logpath.Manifest{}
	for _, f := range at.Artifacts {
		masked := strings.HasPrefix(f.Path, "_reports/")
		m.Files = append(m.Files, logpath.ManifestFile{Path: f.Path, Size: f.Size, SHA256: f.SHA256, Masked: masked})
	}
	data, err := json.Marshal(m)
	if err != nil {
		t.Fatal(err)
	}
	b.put(b.api.path(run, "unit", at).Manifest(), data)
	b.as("vic", ci.RoleViewer, ci.DefaultTenant)
	b.answer("vic", "ResultService/ListTests", fmt.Sprintf(`{"run":%q}`, run.ID), "racy", "login with *** failed")
	b.answer("vic", "ResultService/ListAnnotations", fmt.Sprintf(`{"run":%q}`, run.ID), "hush")
	b.answer("vic", "RunService/GetArtifact", fmt.Sprintf(`{"run":%q,"path":"_reports/text/note.txt"}`, run.ID), `"url"`)
}

func TestRetryNotificationStaysInItsTenant(t *testing.T) {
	t.Parallel()
	b := newFixture(t)
	run := b.reported("").ID
	id := b.store.View().Notifications(run)[0].ID
	b.do(&state.RecordNotification{ID: id, State: ci.NotificationFailed, Status: 404})
	b.answer("ada", "NotificationService/ListNotifications", fmt.Sprintf(`{"run":%q}`, run), `"target":"hooks.example.com"`, `"state":"failed"`)
	b.as("sue", ci.RoleAdmin, "shop")
	request := fmt.Sprintf(`{"id":%q}`, id)
	b.answer("sue", "NotificationService/RetryNotification", request, "not_found")
	b.answer("ada", "NotificationService/RetryNotification", request, `"state":"pending"`)
}
