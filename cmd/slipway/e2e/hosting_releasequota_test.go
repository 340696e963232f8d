//go:build e2e

package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// followAdvice runs the first command in a result that starts with prefix, with the service web for NAME.
func (f *fleet) followAdvice(r result, prefix string) result {
	f.t.Helper()
	match := regexp.MustCompile("`slipway (" + prefix + "[^`]*)`").FindStringSubmatch(r.stdout + r.stderr)
	if match == nil {
		f.t.Fatalf("no advice to run %s: %v", prefix, r)
	}
	return f.must(strings.Fields(strings.ReplaceAll(match[1], "NAME", "web") + " --yes")...)
}

func TestE2EReleasesFreeTheQuota(t *testing.T) {
	t.Parallel()
	const layer = 2 << 20
	cluster := startPageFleet(t)
	cluster.must("tenant", "create", "shop", "--grant", "host_access")
	from := "FROM " + cluster.pushBusybox("shop")
	f := *cluster
	f.token = strings.TrimSpace(cluster.must("token", "create", "--user", "ann", "--role", "admin", "--tenant", "shop", "--quiet").stdout)
	used := func() int {
		var list struct {
			Used int `json:"used_bytes,string"`
		}
		f.must("image", "ls", "-o", "json").decode(t, &list)
		return list.Used
	}
	base := used()
	cluster.must("tenant", "quota", "shop", "--images", fmt.Sprintf("%dKi", (base+3*layer+layer/2)>>10))
	dir := &repo{&f, f.path("web")}
	up := func(version string) result {
		dir.write(map[string]string{
			"Dockerfile":            fmt.Sprintf("%s\nRUN head -c %d /dev/urandom > /%s", from, layer, version) + pageDockerfile,
			"index.html":            version,
			".slipway/service.yaml": "service: web\n" + quickDeploy,
		})
		return f.in(dir.dir, "up", "--quiet", "-o", "json")
	}
	for _, version := range []string{"one", "two", "three"} {
		up(version).want(t, 0)
	}

	refusal := up("four").want(t, 1, "exceeds the image quota")
	f.followAdvice(refusal, "release rm").want(t, 0, "deleted r1 of web")
	var site struct{ URL string }
	up("four").want(t, 0).decode(t, &site)
	if servedAt(t, site.URL) != "four" {
		t.Error("the new release does not serve")
	}
	f.in(dir.dir, "rollback", "dev", "--to", "1").want(t, exitNotFound, "release r1 of web was deleted by ann")
	f.must("service", "history", "dev").want(t, 0, "r1 (deleted)")
	f.must("release", "rm", "--keep", "0", "--dry-run").want(t, 0, "r4 stays: it runs in dev")

	// After the service is removed, the advice leads to all of its space, including the layer cache.
	f.must("service", "rm", "dev", "--service", "web", "--yes", "--wait")
	var shown struct{ Release struct{ Image string } }
	f.must("release", "show", "r2", "-o", "json").decode(t, &shown)
	f.followAdvice(f.in(dir.dir, "image", "rm", shown.Release.Image, "--yes"), "release rm").want(t, 0, "deleted r2 of web")
	f.followAdvice(f.must("release", "rm", "--keep", "0", "--yes", "-o", "json"), "image rm")
	f.must("image", "gc")
	left := used() - base
	if left > layer/2 {
		t.Errorf("%d bytes remain: %v", left, f.must("image", "ls"))
	}
	up("five").want(t, 0, `"r5"`)
}
