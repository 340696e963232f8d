//go:build e2e

package zones

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

// The service has a volume whose files are copied, one with a dump command, and Redis.
const storeService = `service: store
deploy:
  command: [sleep, "100000"]
  user: "1000:1000"
  health: { healthy_after: 0s }
  stop: { signal: SIGKILL }
  volumes:
    - files:/files
    - name: notes
      path: /notes
      backup: { dump: 'echo "cannot use $CACHE_URL" >&2; cat /notes/text', restore: "cat > /notes/text" }
resources:
  cache: { type: redis, image: ` + shopRegistry + `redis:1 }
`

// otherVolumes runs as a member, who may do all of this outside production.
func (p *shopProof) otherVolumes(t *testing.T) {
	p.member.do(t, storeService, "deploy", "beta", "-f", "-", "--image", shopRegistry+"redis:1", "--wait")
	const redis = `redis-cli --no-auth-warning -h $CACHE_HOST -p $CACHE_PORT -a $CACHE_PASSWORD `
	shell := func(script string) (string, error) {
		return p.member.try("", "service", "exec", "beta", "--service", "store", "--", "sh", "-ec", script)
	}
	must := func(script string) string {
		t.Helper()
		out, err := shell(script)
		if err != nil {
			t.Fatal(err)
		}
		return out
	}

	// The first scheduled dump finds no file.
	var warnings string
	until(t, "the failed dump is a warning", func() bool {
		warnings = strings.Join(p.show(t, "beta", "store").GetWarnings(), "\n")
		return strings.Contains(warnings, "the backup of volume beta/store/notes failed")
	})
	if !strings.Contains(warnings, "exited with code 1") || !strings.Contains(warnings, "cannot use ***") {
		t.Errorf("the warning lacks the masked cause: %s", warnings)
	}
	p.member.refuses(t, "no complete backup", "volume", "restore", "beta/store/notes", "--yes")

	must(`cd /files; mkdir -m 700 private empty; head -c 9000000 /dev/urandom > "private/größe 1"
		ln private/g* hard; ln -s /etc/passwd link; chmod 750 .; echo note > /notes/text; ` + redis + `set key value`)
	const contents = `cd /files; find . | sort | while read -r f; do stat -c '%N %F %a %u:%g %h' "$f"; done
		md5sum hard; cat /notes/text; ` + redis + `keys '*'`
	want := must(contents)
	volumes := []string{"beta/store/files", "beta/store/notes", "beta/store--cache/data"}
	for _, volume := range volumes {
		p.member.do(t, "", "volume", "backup", volume)
	}
	if left := strings.Join(p.show(t, "beta", "store").GetWarnings(), "\n"); strings.Contains(left, "backup") {
		t.Errorf("a good backup has not ended the warning: %s", left)
	}
	good := decode(t, p.member, &pb.ListBackupsResponse{}, "volume", "backups", volumes[0]).GetBackups()[0]

	changed := must(`rm /files/link; echo new > /files/new; echo new > /notes/text; ` + redis + `set other value >/dev/null; ` + contents)
	damaged := decode(t, p.member, &pb.Backup{}, "volume", "backup", volumes[0])
	p.damage(t, damaged.GetId()+"/00000001")
	p.member.refuses(t, "the backup is damaged", "volume", "restore", volumes[0], "--yes")
	if got := must(contents); got != changed {
		t.Errorf("a damaged backup changed the volume to:\n%s\nfrom:\n%s", got, changed)
	}

	p.member.do(t, "", "volume", "restore", volumes[0], "--yes", "--backup", good.GetId())
	for _, volume := range volumes[1:] {
		p.member.do(t, "", "volume", "restore", volume, "--yes")
	}
	var got string
	defer func() {
		if got != want {
			t.Logf("the restored service has:\n%s\nand the backups had:\n%s", got, want)
		}
	}()
	until(t, "the service runs with the data of the backups", func() bool {
		got, _ = shell(contents) // its instances are restarting
		return got == want
	})
	until(t, "the replaced volumes are retained, and the incomplete one is deleted", func() bool {
		listed := p.member.do(t, "", "volume", "ls", "beta", "-o", "name")
		return strings.Count(listed, "--retained-") == len(volumes) && len(strings.Fields(listed)) == 2*len(volumes)
	})
}

// damage flips a bit in the middle of an object in the store.
func (p *shopProof) damage(t *testing.T, keySuffix string) {
	t.Helper()
	found := false
	err := filepath.WalkDir(p.home+"/s3", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || !strings.HasSuffix(path, "/backups/shop/"+keySuffix) {
			return nil // other uploads come and go
		}
		data, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		data[len(data)/2] ^= 1
		found = true
		return os.WriteFile(path, data, 0o600)
	})
	if err != nil || !found {
		t.Fatalf("cannot damage %s: %v", keySuffix, err)
	}
}
