//go:build e2e

package zones

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-containerregistry/pkg/authn"
	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/slipway-ci/slipway/shared/base/lifecycle"
	"github.com/slipway-ci/slipway/shared/base/needs"

	pb "github.com/slipway-ci/slipway/proto/slipway/v1"
)

const (
	shopExample  = "../../../../deploy/examples/shop"
	shopRegistry = "registry.slipway.internal/shop/"
	redisImage   = "slipway-test/redis:latest"
	shopData     = "prod/shop--db/data"
)

// shopProof runs deploy/examples/shop on two hosts with their own engines, as a restricted tenant.
type shopProof struct {
	*hostingFleet
	// admin and member run commands with the tenant's tokens.
	admin, member *hostingFleet
	file          string
}

// TestE2EShop takes the example through a rollout under load, and through the loss of its database's host.
//
//test:once
//test:long
func TestE2EShop(t *testing.T) {
	p := startShop(t)
	t.Run("on two hosts", func(t *testing.T) {
		t.Run("the example", func(t *testing.T) {
			t.Parallel()
			p.deploy(t, "1")
			p.rollOutUnderLoad(t)
			p.databaseIsPrivate(t)
		})
		t.Run("redis and volumes", func(t *testing.T) {
			t.Parallel()
			p.otherVolumes(t)
		})
	})
	if !t.Failed() {
		p.restoreAfterHostLoss(t)
	}
}

func startShop(t *testing.T) *shopProof {
	p := &shopProof{hostingFleet: startEngines(t, "shop", postgresImage)}
	needs.Image(t, redisImage)
	example := sync.OnceValues(func() ([]byte, error) {
		build := exec.Command("sh", "-ec", `go build -buildvcs=false -ldflags=-s -o "$0/shop" . && tar -C "$0" -c shop`, p.home)
		build.Dir, build.Env, build.Stderr = shopExample, append(os.Environ(), "CGO_ENABLED=0", "GOPROXY=off"), os.Stderr
		return build.Output() // `make e2e` has downloaded its modules
	})
	p.foundCoordinators(t, "s", hostingSettings)
	p.must(t, "tenant", "create", "shop", "--restricted")
	p.must(t, "tenant", "quota", "shop", "--cpu", "4", "--memory", "3Gi", "--backups", "1Gi")
	p.must(t, "env", "create", "prod", "--tier", "production")
	p.must(t, "env", "create", "beta", "--tier", "development")
	var token string
	p.member, _ = p.as(t, "member")
	p.admin, token = p.as(t, "admin")

	var pushed errgroup.Group
	push := func(repository string, files func() ([]byte, error), config v1.Config) {
		pushed.Go(func() error { return p.push(t.Context(), token, repository, files, config) })
	}
	// The official image declares its default data directory as a VOLUME, and has an entrypoint.
	push("postgres:1", exported(postgresImage), v1.Config{
		Entrypoint: []string{"env"}, Cmd: []string{"start-postgres"}, Volumes: map[string]struct{}{"/var/lib/postgresql/data": {}},
	})
	push("redis:1", exported(redisImage), v1.Config{})
	for _, version := range []string{"1", "2"} {
		push("shop:"+version, example, v1.Config{Entrypoint: []string{"/shop"}, User: "65534:65534", Env: []string{"VERSION=" + version}})
	}
	for _, h := range p.hosts {
		h.awaitEngine(t)
	}
	p.startAgents(t, "--set", "warm_networks=0")
	if err := pushed.Wait(); err != nil {
		t.Fatal(err)
	}
	for _, h := range p.hosts { // replicas spread only over hosts whose proxy runs
		until(t, "the proxy answers", func() bool {
			_, err := h.request(newHTTPClient(), http.MethodGet, "/.slipway/health")
			return err == nil
		})
	}
	text, err := os.ReadFile(shopExample + "/.slipway/service.yaml")
	if err != nil {
		t.Fatal(err)
	}
	// The hosts cannot reach Docker Hub.
	p.file = strings.Replace(string(text), "type: postgres,", "type: postgres, image: "+shopRegistry+"postgres:1,", 1)
	if p.file == string(text) {
		t.Fatal("the example has no postgres resource whose image the test can replace")
	}
	return p
}

// as returns a client with a new token of the tenant.
func (p *shopProof) as(t *testing.T, role string) (*hostingFleet, string) {
	token := strings.TrimSpace(p.must(t, "token", "create", "--tenant", "shop", "--user", "shop-"+role, "--role", role, "--quiet"))
	env := append(slices.Clone(p.env), "SLIPWAY_TOKEN="+token)
	return &hostingFleet{world: &world{bin: p.bin, home: p.home, env: env}}, token
}

// exported returns the files of one of the machine's images as a tar archive.
func exported(image string) func() ([]byte, error) {
	return exec.Command("sh", "-ec", `id=$(docker create "$0"); trap 'docker rm $id >/dev/null' EXIT; docker export $id`, image).Output
}

// push puts an image of one uncompressed layer into the cluster's registry.
func (p *shopProof) push(ctx context.Context, token, repository string, files func() ([]byte, error), config v1.Config) error {
	layer, err := files()
	if err != nil {
		return fmt.Errorf("%s: %w", repository, err)
	}
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{
		OS: "linux", Architecture: runtime.GOARCH, Config: config, RootFS: v1.RootFS{Type: "layers"},
	})
	if err == nil {
		image, err = mutate.AppendLayers(image, static.NewLayer(layer, types.DockerUncompressedLayer))
	}
	if err != nil {
		return err
	}
	authority, err := os.ReadFile(p.caFile())
	if err != nil {
		return err
	}
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: x509.NewCertPool()}}
	transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(authority)
	defer transport.CloseIdleConnections()
	ref, err := name.ParseReference(p.coordinators[0].host.addr + ":7070/shop/" + repository)
	if err != nil {
		return err
	}
	login := &authn.Basic{Username: "admin", Password: token}
	return remote.Write(ref, image, remote.WithContext(ctx), remote.WithTransport(transport), remote.WithAuth(login))
}

// do runs a command that must succeed.
func (f *hostingFleet) do(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := f.try(input, args...)
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(out)
}

// refuses runs a command that must fail with a message.
func (f *hostingFleet) refuses(t *testing.T, message string, args ...string) {
	t.Helper()
	if out, err := f.try("", args...); err == nil || !strings.Contains(err.Error(), message) {
		t.Errorf("slipway %s: got %q and %v, want an error with %q", strings.Join(args, " "), out, err, message)
	}
}

// decode runs a command with -o json.
func decode[M proto.Message](t *testing.T, f *hostingFleet, into M, args ...string) M {
	t.Helper()
	if err := protojson.Unmarshal([]byte(f.do(t, "", append(args, "-o", "json")...)), into); err != nil {
		t.Fatal(err)
	}
	return into
}

func (p *shopProof) show(t *testing.T, environment, service string) *pb.Service {
	t.Helper()
	return decode(t, p.member, &pb.Service{}, "service", "show", environment, "--service", service)
}

func (p *shopProof) deploy(t *testing.T, version string) {
	t.Helper()
	p.member.do(t, p.file, "deploy", "prod", "-f", "-", "--image", shopRegistry+"shop:"+version, "--wait")
}

func (p *shopProof) sql(t *testing.T, query string) string {
	t.Helper()
	return p.admin.do(t, "", "service", "exec", "prod", "--service", "shop--db", "--", "psql", "-Atv", "ON_ERROR_STOP=1", "-c", query)
}

func placeOrder(c *http.Client, h *serviceHost) error {
	req, err := http.NewRequest(http.MethodPost, "http://"+h.host.addr+":7080/orders?item=tea", nil)
	if err != nil {
		return err
	}
	req.Host = "shop.prod.localhost"
	res, err := c.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	body, err := io.ReadAll(res.Body)
	if err == nil && res.StatusCode != http.StatusOK {
		err = fmt.Errorf("status %d: %s", res.StatusCode, body)
	}
	return err
}

// underLoad sends orders through both hosts while change runs, and returns their number. None may fail.
func (p *shopProof) underLoad(t *testing.T, change func()) (orders int) {
	t.Helper()
	for _, h := range p.hosts {
		until(t, h.host.name+" has the route", func() bool { return placeOrder(newHTTPClient(), h) == nil })
	}
	var mu sync.Mutex
	var failures []error
	clients := lifecycle.NewTasks(t.Context())
	defer func() { _ = clients.Stop() }()
	for _, h := range p.hosts {
		clients.Go("client", func(ctx context.Context) {
			c, pace := newHTTPClient(), rate.NewLimiter(50, 1)
			defer c.CloseIdleConnections()
			for pace.Wait(ctx) == nil {
				err := placeOrder(c, h)
				mu.Lock()
				if orders++; err != nil {
					failures = append(failures, fmt.Errorf("through %s: %w", h.host.name, err))
				}
				mu.Unlock()
			}
		})
	}
	change()
	_ = clients.Stop()
	if len(failures) > 0 || orders == 0 {
		t.Fatalf("%d of %d requests failed: %v", len(failures), orders, failures[:min(len(failures), 5)])
	}
	t.Logf("%d requests, none failed", orders)
	return orders
}

func (p *shopProof) rollOutUnderLoad(t *testing.T) {
	const started = "SELECT pg_postmaster_start_time()"
	before := p.sql(t, started)
	orders := p.underLoad(t, func() {
		p.deploy(t, "2")
		until(t, "the old instances are gone", func() bool {
			return !slices.ContainsFunc(p.show(t, "prod", "shop").GetInstances(),
				func(in *pb.ServiceInstance) bool { return in.GetRelease() != "r2" })
		})
	})
	if after := p.sql(t, started); after != before {
		t.Errorf("the rollout restarted the database, which ran since %s, at %s", before, after)
	}
	until(t, "the worker has shipped every order", func() bool {
		return p.sql(t, fmt.Sprintf("SELECT count(*) >= %d AND count(*) = count(shipped) FROM orders", orders)) == "t"
	})
	until(t, "the schedule has taken the first backup", func() bool {
		backups := p.show(t, "prod", "shop").GetData().GetBackups()
		return len(backups) == 1 && backups[0].GetState() == "ok"
	})
}

func (p *shopProof) databaseIsPrivate(t *testing.T) {
	p.member.refuses(t, "needs the role admin", "service", "exec", "prod", "--service", "shop--db", "--", "psql")
	p.member.refuses(t, "need the role admin", "volume", "backup", shopData)
	p.member.refuses(t, "need the role admin", "volume", "restore", shopData, "--yes")
	p.member.refuses(t, "change it in that service's file", "service", "scale", "prod", "0", "--service", "shop--db")
	p.member.refuses(t, "change it in that service's file", "rollback", "prod", "--service", "shop--db")
	p.admin.refuses(t, "--yes", "volume", "restore", shopData)

	password := p.admin.do(t, "", "service", "exec", "prod", "--service", "shop--db", "--", "sh", "-c",
		`psql -qc "DO 'BEGIN RAISE LOG ''leaked $POSTGRES_PASSWORD''; END'" && echo $POSTGRES_PASSWORD`)
	var logs string
	until(t, "the log has the line", func() bool {
		logs = p.member.do(t, "", "service", "logs", "prod", "--service", "shop--db")
		return strings.Contains(logs, "leaked")
	})
	if shown := logs + p.member.do(t, "", "service", "show", "prod", "--service", "shop", "--config"); len(password) < 20 ||
		strings.Contains(shown, password) {
		t.Errorf("the password %q is short, or a member can read it:\n%s", password, shown)
	}
}

func (p *shopProof) restoreAfterHostLoss(t *testing.T) {
	// A backup covers the roles and the other databases that an application creates.
	p.sql(t, `CREATE ROLE reports; INSERT INTO orders (item, shipped) VALUES (E'CREATE ROLE postgres;\n\\. größe', now())`)
	p.sql(t, "CREATE DATABASE queue OWNER reports")
	// A plain dump of these does not load, or loses them.
	p.sql(t, "CREATE DATABASE frozen")
	p.sql(t, "ALTER DATABASE frozen SET default_transaction_read_only = on")
	p.sql(t, "ALTER SYSTEM SET work_mem = '7MB'")
	p.sql(t, `CREATE FUNCTION inner_key(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT lower($1)';
		CREATE FUNCTION outer_key(text) RETURNS text IMMUTABLE LANGUAGE sql AS 'SELECT inner_key($1)';
		CREATE INDEX ON orders (outer_key(item));
		CREATE TABLE notes AS SELECT $$SELECT pg_catalog.set_config('search_path', '', false);$$ AS note`)
	const contents = `SELECT (SELECT note FROM notes), count(*), md5(string_agg(orders::text, '' ORDER BY id)),
		(SELECT datdba::regrole FROM pg_database WHERE datname = 'queue') FROM orders`
	want := p.sql(t, contents)
	backup := decode(t, p.admin, &pb.Backup{}, "volume", "backup", shopData)
	p.sql(t, "INSERT INTO orders (item) VALUES ('after the backup')")
	dump := filepath.Join(t.TempDir(), "shop.sql")
	p.member.refuses(t, "admin", "volume", "download", backup.GetId(), dump)
	p.admin.do(t, "", "volume", "download", backup.GetId(), dump)
	if data, err := os.ReadFile(dump); err != nil || int64(len(data)) != backup.GetDataBytes() || !strings.Contains(string(data), "größe") {
		t.Errorf("the download has %d of %d bytes: %v", len(data), backup.GetDataBytes(), err)
	}

	i := slices.IndexFunc(p.hosts, func(h *serviceHost) bool { return h.host.name == backup.GetAgent() })
	lost, other := p.hosts[i], p.hosts[1-i]
	lost.powerOff(t)
	if err := os.RemoveAll(lost.dir); err != nil {
		t.Fatal(err)
	}
	until(t, "the service reports its database as down", func() bool {
		return strings.Contains(strings.Join(p.show(t, "prod", "shop").GetWarnings(), "\n"), "resource db is down")
	})
	restore := decode(t, p.admin, &pb.Backup{}, "volume", "restore", shopData, "--yes")
	if restore.GetAgent() != other.host.name || restore.GetSource() != backup.GetId() {
		t.Errorf("got %v, want a restore of %s on %s", restore, backup.GetId(), other.host.name)
	}
	if got := p.sql(t, "SHOW work_mem"); got != "7MB" {
		t.Errorf("the restored server has work_mem %s", got)
	}
	if got := p.sql(t, contents); got != want {
		t.Errorf("the restored database has %s, and the backup had %s", got, want)
	}
	until(t, "the shop takes orders again", func() bool { return placeOrder(newHTTPClient(), other) == nil })

	p.must(t, "agent", "remove", lost.host.name, "--yes")
	for _, action := range []string{"backup.start", "backup.download", "restore.start", "restore.succeed", "database.deploy"} {
		if !strings.Contains(p.admin.do(t, "", "audit", "ls", "--action", action), action) {
			t.Errorf("the audit log lacks %s", action)
		}
	}
}
