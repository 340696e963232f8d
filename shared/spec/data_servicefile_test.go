package spec

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/slipway-ci/slipway/shared/ci"
	"github.com/slipway-ci/slipway/shared/service"
)

const dataFile = `service: shop
build: .
deploy:
  port: 80
  volumes:
    - { name: uploads, path: /uploads, backup: hourly }
    - { name: search, path: /search, backup: { dump: [index, export], restore: index import } }
resources:
  cache: redis
  db:
    type: postgres
    memory: 512Mi
    backup: { schedule: "30 2 * * *", tz: Europe/Berlin }
    environments:
      prod: { image: "postgres:16", cpu: 2, backup: { keep: 30 } }
      beta: { backup: none }
      edge: none
environments:
  prod: {}
  beta: { volumes: ["uploads:/uploads"] }
  edge: { secrets: [db-url] }
  sandbox: { from: pull_request, data_from: beta }
`

func TestDatabasesAndBackups(t *testing.T) {
	file, problems := ParseService([]byte(dataFile), Options{})
	if len(problems) > 0 {
		t.Fatal(problems)
	}
	cache := service.Database{Name: "cache", Type: service.Redis, Image: "redis:7"}
	db := service.Database{Name: "db", Type: service.Postgres, Image: "postgres:17", Resources: ci.Resources{Memory: 512 << 20}}
	large := db
	large.Image, large.Resources.MilliCPU = "postgres:16", 2000
	uploads := service.BackupPolicy{Name: "uploads", Schedule: "hourly", Keep: 24}
	search := service.BackupPolicy{
		Name: "search", Schedule: "daily", Keep: 7, Dump: []string{"index", "export"}, Restore: []string{"index", "import"},
	}
	nightly := func(keep int) service.BackupPolicy {
		return service.BackupPolicy{Name: "db", Database: true, Schedule: "30 2 * * *", TZ: "Europe/Berlin", Keep: keep}
	}
	off := service.DefaultBackup("db", true)
	off.Off = true
	for environment, want := range map[string]service.Config{
		"other":   {Databases: []service.Database{cache, db}, Backups: []service.BackupPolicy{nightly(7), search, uploads}},
		"prod":    {Databases: []service.Database{cache, large}, Backups: []service.BackupPolicy{nightly(30), search, uploads}},
		"beta":    {Databases: []service.Database{cache, db}, Backups: []service.BackupPolicy{off}},
		"edge":    {Databases: []service.Database{cache}, Backups: []service.BackupPolicy{search, uploads}},
		"sandbox": {Databases: []service.Database{cache, db}, Backups: []service.BackupPolicy{search}, DataFrom: "beta"},
	} {
		c := file.For(environment).Config
		if diff := cmp.Diff(want, service.Config{Databases: c.Databases, Backups: c.Backups, DataFrom: c.DataFrom}); diff != "" {
			t.Errorf("%s (-want +got):\n%s", environment, diff)
		}
	}
}

func TestDefaultsOfData(t *testing.T) {
	t.Parallel()
	schedules := func(c service.Config) (got any) {
		var all []string
		for _, p := range c.BackupSchedules() {
			all = append(all, p.Name+" "+p.Schedule)
		}
		return strings.Join(all, ", ")
	}
	beforeVolumes := func(c service.Config) any { return c.Update.BeforeVolumes }
	imageTimeout := func(c service.Config) any { return c.Health.ImageTimeout }
	const volumes = "volumes: ['a:/a', { name: b, path: /b, backup: none }, { name: c, path: /c, backup: weekly }]"
	for name, c := range map[string]struct {
		keys string
		of   func(service.Config) any
		want any
	}{
		"backups": {volumes + "\nresources: { db: postgres }", schedules, "a daily, c weekly, db daily"},
		"a backup that an environment turns on": {
			"\nresources: { db: { type: redis, backup: none, environments: { e: { backup: { keep: 2 } } } } }\nenvironments: [e]", schedules, "db daily",
		},
		"before with volumes":              {"before: up, volumes: 'a:/a'", beforeVolumes, true},
		"before that declines the volumes": {"before: { command: up, volumes: false }, volumes: 'a:/a'", beforeVolumes, false},
		"volumes of an environment":        {"before: up\nenvironments: { e: { volumes: 'a:/a' } }", beforeVolumes, true},
		"no check":                         {"port: 80", imageTimeout, 30 * time.Second},
		"only a timeout":                   {"health: { timeout: 3s }", imageTimeout, 3 * time.Second},
		"a chosen check":                   {"port: 80, health: tcp", imageTimeout, time.Duration(0)},
		"a shared bucket": {
			"workflow: ship\nresources: { a: s3, b: { type: s3, shared: true } }", func(c service.Config) any { return c.SharedBuckets }, []string{"b"},
		},
	} {
		if diff := cmp.Diff(c.want, c.of(mustParseService(t, serviceWith(c.keys)).For("e").Config)); diff != "" {
			t.Errorf("%s (-want +got):\n%s", name, diff)
		}
	}
}

func TestEachVolumeOfAnImageMustBeCovered(t *testing.T) {
	t.Parallel()
	const covered = "volumes: 'data:/data', temporary: /var/cache"
	for name, c := range map[string]struct{ keys, want string }{
		"none":           {"", "VOLUME /data/db, /var/cache/app, whose data"},
		"a similar path": {"volumes: 'data:/dat', temporary: /var/cache", "`volumes: [NAME:/data/db]`, or discard it with `temporary: [/data/db]`"},
		"both":           {covered, ""},
		"everything":     {"temporary: /\njobs: { a: x }", ""},
		"a process":      {covered + "\nprocesses: { worker: x }", "give worker `temporary: [/data/db]`"},
		"a job":          {covered + "\njobs: { a: { command: x, temporary: [/data] }, b: x }", "what b writes"},
	} {
		config := mustParseService(t, serviceWith(c.keys)).Default.Config
		err := config.CoveredPaths().Check([]string{"var/cache/app/", "/data/db"})
		if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

var dataProblems = map[string]string{
	`deploy: {}, resources: { db: { type: postgres, backup: nightly } }`:                               `"nightly" is not a schedule`,
	`deploy: {}, resources: { db: { type: postgres, backup: "0 0 30 2 *" } }`:                          "0 0 30 2 *",
	`deploy: {}, resources: { db: { type: postgres, backup: { keep: 0 } } }`:                           "keep",
	`deploy: {}, resources: { db: { type: postgres, backup: { tz: Mars } } }`:                          "tz: ",
	`deploy: {}, resources: { db: { type: postgres, backup: { dump: a } } }`:                           "built-in dump command",
	`deploy: {}, resources: { db: { type: postgres, backup: [daily] } }`:                               "must be a mapping",
	`deploy: {}, resources: { db: { type: postgres, version: 16 } }`:                                   "set image",
	`deploy: {}, resources: { db: { type: postgres, image: "Not Valid" } }`:                            "not the name of an image",
	`deploy: {}, resources: { db: { type: postgres, environments: { prdo: none } } }`:                  "no environment prdo",
	`deploy: {}, resources: { shop: redis }`:                                                           "cannot be called shop",
	`deploy: { env: { DB_URL: x } }, resources: { db: postgres }`:                                      "already sets the variable DB_URL",
	`deploy: {}, peers: [db], resources: { db: postgres }`:                                             "a peer has the name of resource db",
	`deploy: {}, peers: [blog--db]`:                                                                    "blog--db",
	`deploy: {}, peers: [{ name: shop--db, as: db }]`:                                                  "shop--db",
	`deploy: { workflow: ship }, resources: { db: postgres }`:                                          "needs containers",
	`deploy: { volumes: [{ name: a, path: /a, backup: { dump: a } }] }`:                                "both dump and restore",
	`deploy: { volumes: [{ name: a, path: /a, backup: { dump: [sh, -c, "a | gzip"], restore: b } }] }`: "a pipe hides the failure",
	`deploy: {}, resources: { db: postgres }, environments: { beta: { data_from: prod } }`:             "only to sandboxes",
	`deploy: {}, build: ., environments: { sandbox: { from: pull_request, data_from: beta } }`:         "no effect without a database or a volume",
}

func TestDataProblems(t *testing.T) {
	for keys, want := range dataProblems {
		_, problems := ParseService([]byte("{ service: shop, "+keys+" }"), Options{})
		if len(problems) != 1 || !strings.Contains(fmt.Sprint(problems[0].Msg, problems[0].Hint), want) {
			t.Errorf("%s: got %v, want one problem with %q", keys, problems, want)
		}
	}
}

func TestShopExample(t *testing.T) {
	text, err := os.ReadFile("../../deploy/examples/shop/" + ServicePath)
	if err != nil {
		t.Fatal(err)
	}
	if problems := LintService(text, Options{}, map[string]*ci.Workflow{}); len(problems) > 0 {
		t.Error(problems)
	}
}

func FuzzData(f *testing.F) {
	f.Add(dataFile)
	for keys := range dataProblems {
		f.Add("{ service: shop, " + keys + " }")
	}
	f.Fuzz(func(t *testing.T, text string) {
		file, problems := ParseService([]byte(text), Options{})
		for _, p := range problems {
			if p.Code == codeInternal {
				t.Fatal(p)
			}
		}
		if file == nil {
			return
		}
		for _, settings := range file.Environments {
			c := &settings.Config
			for _, p := range c.Backups {
				mounted := slices.ContainsFunc(c.Volumes, func(m service.Mount) bool { return m.Name == p.Name })
				if p.Keep < 1 || p.Database && c.Database(p.Name) == nil || !p.Database && !mounted {
					t.Errorf("a backup has no retention or no subject: %+v", p)
				}
			}
		}
	})
}
