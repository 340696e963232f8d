//go:build e2e && compat

package e2e

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/validate"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const (
	upgradedVolume = "beta/shop--db/data"
	upgradedShop   = "service: shop\n" + platformServer + `  env: { PAGE: open }
  hosts: [shop.test]
resources:
  db: { type: postgres, image: "` + stepPostgres + `" }
jobs:
  tick: { schedule: "@every 10s", command: 'echo "the shop is $(wget -qO- http://shop)"' }
`
)

// deployShop deploys the built image with a database, a backup, a certificate and a scheduled job.
func (u *appsUpgrade) deployShop() {
	u.t.Helper()
	f := u.f
	f.must("deploy", "beta", "--file", f.write("shop.yaml", upgradedShop), "--image", u.image, "--wait")
	certificate, key := selfSigned(u.t, "shop.test")
	u.certificate = certificate
	f.must("certificate", "add", "beta", "--cert", certificate, "--key", key)
	u.checkCertificate()
	servedAt(u.t, u.serviceURL("beta", "shop")+"/missing")

	u.query("create table orders as select 'saved' as item")
	var backup struct{ ID string }
	f.must("volume", "backup", upgradedVolume, "-o", "json").decode(u.t, &backup)
	u.backup = backup.ID
	u.query("insert into orders values ('unsaved')")

	f.must("deploy", "beta", "--file", f.write("spare.yaml", "service: spare\ndeploy: { replicas: 0 }"), "--image", u.base, "--wait")
	f.must("service", "rm", "beta", "--service", "spare", "--yes")
	u.checkMetrics()
}

// recordAnswers notes what verify and checkAuditChain compare with.
func (u *appsUpgrade) recordAnswers() {
	u.t.Helper()
	u.auditKey = strings.TrimSpace(u.f.must("audit", "rotate-key", "--yes").stdout)
	u.auditExport = u.f.write("audit.jsonl", u.f.must("audit", "export").stdout)
	u.record(
		"var ls -o json", "certificate ls beta -o json", "volume backups beta/shop -o json", "release ls --service spare -o json",
		"image ls shop -o name", // its JSON has the answering coordinator's address
	)
}

// record notes the answers to commands for verify.
func (u *appsUpgrade) record(commands ...string) {
	u.t.Helper()
	for _, command := range commands {
		args := strings.Fields(command)
		u.answers = append(u.answers, answer{args, u.f.must(args...).stdout})
	}
}

// servingContainers returns the containers of the service and its database, without those of its job.
func (u *appsUpgrade) servingContainers() []string {
	u.t.Helper()
	const label = "label=" + service.DockerLabel
	ids := docker(u.t, "ps", "-q", "--filter", label+".cluster="+u.f.cluster, "--filter", label+".task=false")
	return slices.Sorted(strings.FieldsSeq(ids))
}

func (u *appsUpgrade) query(sql string) string {
	u.t.Helper()
	return strings.TrimSpace(u.f.must("service", "exec", "beta", "--service", "shop--db", "--", "psql", "-Atc", sql).stdout)
}

func (u *appsUpgrade) checkDatabase() {
	u.t.Helper()
	const items = "select item from orders order by item"
	got := u.query(items)
	if got != "saved\nunsaved" {
		u.t.Errorf("the database has %q", got)
	}
	u.f.must("volume", "restore", upgradedVolume, "--backup", u.backup, "--yes")
	got = u.query(items)
	if got != "saved" {
		u.t.Errorf("the restored database has %q", got)
	}
}

// checkImage downloads every layer of the release's image after a garbage collection, and verifies the digests.
func (u *appsUpgrade) checkImage() {
	u.t.Helper()
	u.f.must("image", "gc")
	ref, err := name.ParseReference(strings.Replace(u.image, ci.RegistryHost, u.f.apiHost(), 1), name.Insecure)
	if err != nil {
		u.t.Fatal(err)
	}
	image, err := remote.Image(ref, remote.WithAuth(&authn.Basic{Username: "admin", Password: u.f.token}))
	if err == nil {
		err = validate.Image(image)
	}
	if err != nil {
		u.t.Errorf("cannot pull %s: %v", u.image, err)
	}
}

// checkCertificate calls the service with a client that trusts only the uploaded, self-signed certificate.
func (u *appsUpgrade) checkCertificate() {
	u.t.Helper()
	var shown struct{ Environment struct{ Hosts []proxyPorts } }
	u.f.must("env", "show", "beta", "-o", "json").decode(u.t, &shown)
	client := loopbackClient(shown.Environment.Hosts[0].HTTPSPort, poolOf(u.t, u.certificate))
	u.f.eventually("the proxy serves the uploaded certificate", answers(client, "https://shop.test/", "open"))
}

// checkMetrics waits until the metrics count the only 404, which the release has served.
func (u *appsUpgrade) checkMetrics() {
	u.t.Helper()
	u.f.eventually("the metrics have one client error", func() bool {
		var res struct {
			Processes []struct {
				Total struct {
					ClientErrors float64 `json:"client_errors"`
				}
			}
		}
		u.f.must("service", "metrics", "beta", "--service", "shop", "-o", "json").decode(u.t, &res)
		return len(res.Processes) > 0 && res.Processes[0].Total.ClientErrors == 1
	})
}

// awaitTick waits for a run of the scheduled job from now on that reaches the service.
func (u *appsUpgrade) awaitTick() {
	u.t.Helper()
	since := time.Now()
	u.f.eventually("the scheduled job runs", func() bool {
		var list struct{ Runs []jobRunJSON }
		u.f.must("job", "history", "beta", "tick", "--service", "shop", "-o", "json").decode(u.t, &list)
		i := slices.IndexFunc(list.Runs, func(r jobRunJSON) bool { return r.Done && r.ScheduledAt.After(since) })
		if i < 0 {
			return false
		}
		log := u.f.do("job", "logs", "beta", "tick", strconv.Itoa(list.Runs[i].Number), "--service", "shop")
		return strings.Contains(log.stdout, "the shop is open")
	})
}

// checkAuditChain checks that the release's key signs a log that continues the release's.
func (u *appsUpgrade) checkAuditChain() {
	u.t.Helper()
	export := u.f.write("audit.jsonl", u.f.must("audit", "export").stdout)
	u.f.must("audit", "verify", export, "--key", u.auditKey, "--previous", u.auditExport)
}
