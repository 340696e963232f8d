package deploy

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/slipway-ci/slipway/shared/base/needs"
)

// leaderMocks replaces the programs that the leader's timers call. Reads are answered from files in
// the working directory. Changes are appended to the file calls, and one that starts with $FAIL fails.
const leaderMocks = `
change() { echo "$*" >>calls; [[ -z $FAIL || $* != "$FAIL"* ]]; }
curl() { cat metrics; }
aws() {
	case $2 in
	get-parameters-by-path) cat parameters ;;
	put-parameter) change put "$4" "$(<"${6#file://}")" ;;
	*) change "$1 $2" ;;
	esac
}
slipway() {
	case "$1 $2 $3" in
	"pool ls -o") [ "$FAIL" != login ] && cat pools ;;
	"pool scale prod") change "$*" ;;
	"agent token ls") cat tokens ;;
	"agent token create") change create "$5" "${11}" && echo '{"secret": "new", "join_token": {"id": "t2"}}' ;;
	*) change "$1 $2 $3" ;;
	esac
}
source "$LEADER"
source "$0"
`

// timerCase is a run of a timer. files replace those of a leader that has nothing to do.
type timerCase struct {
	name   string
	files  map[string]string
	fail   string
	want   []string
	failed bool
}

func joinTokens(note string, left int, lifetime time.Duration) string {
	expiry := time.Now().Add(lifetime).UTC().Format(time.RFC3339Nano)
	return fmt.Sprintf(`{"join_tokens": [{"pool": "prod", "note": %q, "left": %d, "expires_at": %q, "expired": false}]}`, note, left, expiry)
}

func (c timerCase) run(t *testing.T, script string) {
	t.Helper()
	needs.Program(t, "jq")
	parameters, err := json.Marshal(map[string][]map[string]any{"Parameters": {
		{"Name": "/p/admin-token", "Value": "admin"},
		{"Name": "/p/pools/prod", "Value": `{"tenant": null, "token_parameter": "/p/tokens/prod"}`},
		{"Name": "/p/tokens/prod", "Value": "old", "Version": 4},
		{"Name": "/p/backup/cluster.secret", "Value": "secret\n"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	files := map[string]string{
		"calls":          "",
		"metrics":        "slipway_raft_leader 1\n",
		"parameters":     string(parameters),
		"pools":          `{"pools": [{"name": "prod", "tenant": ""}]}`,
		"tokens":         joinTokens("/p/tokens/prod:4", 1000, 85*time.Hour),
		"cluster.secret": "secret\n",
	}
	maps.Copy(files, c.files)
	dir := t.TempDir()
	for name, text := range files {
		err = os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600)
		if err != nil {
			t.Fatal(err)
		}
	}
	module, err := filepath.Abs("terraform/aws")
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.CommandContext(t.Context(), "bash", "-c", leaderMocks, filepath.Join(module, script), "/p", "key", "s3://bucket/snapshot", "fleet")
	cmd.Dir = dir
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "COORDINATOR_HOME=.", "FAIL=" + c.fail, "LEADER=" + filepath.Join(module, "leader.sh")}
	out, err := cmd.CombinedOutput()
	if (err != nil) != c.failed {
		t.Errorf("got the error %v\n%s", err, out)
	}
	calls, err := os.ReadFile(filepath.Join(dir, "calls"))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.FieldsFunc(string(calls), func(r rune) bool { return r == '\n' })
	if !slices.Equal(got, c.want) {
		t.Errorf("called %q, want %q\n%s", got, c.want, out)
	}
}

func TestJoinTokensAreRenewed(t *testing.T) {
	t.Parallel()
	const create, put = "create prod /p/tokens/prod:5", "put /p/tokens/prod new"
	renewal := []string{create, put}
	for _, c := range []timerCase{
		{name: "fresh"},
		{name: "follower", files: map[string]string{"metrics": "slipway_raft_leader 0\n", "tokens": "{}"}},
		{name: "past half of its life", files: map[string]string{"tokens": joinTokens("/p/tokens/prod:4", 1000, 83*time.Hour)}, want: renewal},
		{name: "nearly used up", files: map[string]string{"tokens": joinTokens("/p/tokens/prod:4", 99, 100*time.Hour)}, want: renewal},
		{name: "parameter overwritten", files: map[string]string{"tokens": joinTokens("/p/tokens/prod:3", 1000, 100*time.Hour)}, want: renewal},
		{name: "new pool", files: map[string]string{"pools": "{}", "tokens": "{}"}, want: []string{"pool create prod", create, put}},
		{name: "pool of a tenant", files: map[string]string{"pools": `{"pools": [{"name": "prod", "tenant": "shop"}]}`, "tokens": "{}"}, failed: true},
		{name: "SSM refuses", files: map[string]string{"tokens": "{}"}, fail: "put", want: []string{create, put, "agent token revoke"}, failed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, "join-tokens.sh")
		})
	}
}

func TestScalingIsAppliedOncePerChange(t *testing.T) {
	t.Parallel()
	applied := func(flags string) map[string]string {
		const pool = `{"token_parameter": "/p/tokens/prod", "scale": ["--asg=a", "--max=3"]}`
		return map[string]string{"parameters": fmt.Sprintf(`{"Parameters": [
			{"Name": "/p/admin-token", "Value": "admin"}, {"Name": "/p/tokens/prod", "Version": 4},
			{"Name": "/p/pools/prod", "Value": %q}, {"Name": "/p/scaled/prod", "Value": %q}]}`, pool, flags)}
	}
	const scale = "pool scale prod --asg=a --max=3"
	recorded := []string{scale, "put /p/scaled/prod --asg=a", "--max=3"}
	for _, c := range []timerCase{
		{name: "new", files: applied(""), want: recorded},
		{name: "unchanged", files: applied("--asg=a\n--max=3")},
		{name: "changed", files: applied("--asg=a\n--max=2"), want: recorded},
		{name: "refused", files: applied(""), fail: "pool scale", want: []string{scale}, failed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, "join-tokens.sh")
		})
	}
}

func TestBackupStoresKeysBeforeTheSnapshot(t *testing.T) {
	t.Parallel()
	const save, putKeys, upload, metric = "cluster snapshot save", "put /p/backup/secrets.keys keys", "s3 cp", "cloudwatch put-metric-data"
	newKeys := map[string]string{"secrets.keys": "keys\n"}
	for _, c := range []timerCase{
		{name: "unchanged keys", want: []string{save, upload, metric}},
		{name: "new key file", files: newKeys, want: []string{save, putKeys, upload, metric}},
		{name: "SSM refuses", files: newKeys, fail: "put", want: []string{save, putKeys}, failed: true},
		{name: "S3 refuses", fail: upload, want: []string{save, upload}, failed: true},
		{name: "another cluster", files: newKeys, fail: "login", failed: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.run(t, "backup.sh")
		})
	}
}
