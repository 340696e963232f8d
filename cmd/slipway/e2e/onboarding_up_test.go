//go:build e2e

package e2e

import (
	"strings"
	"syscall"
	"testing"
)

// pageDockerfile serves the directory. Its first line is the FROM of a base image with BusyBox.
const pageDockerfile = "\nCOPY . /www/\nSTOPSIGNAL SIGKILL\nCMD [\"httpd\", \"-f\", \"-p\", \"8080\", \"-h\", \"/www\"]\n"

// quickDeploy is the deploy section of a service without the default health wait.
const quickDeploy = "deploy: { port: 8080, health: { interval: 200ms, healthy_after: 0 } }\n"

func (r result) want(t testing.TB, code int, texts ...string) result {
	t.Helper()
	for _, text := range append(texts, "") {
		if r.code != code || !strings.Contains(r.stdout+r.stderr, text) {
			t.Fatalf("want exit code %d and %q: %v", code, text, r)
		}
	}
	return r
}

func TestE2EUp(t *testing.T) {
	t.Parallel()
	fleet := startPageFleet(t)
	from := "FROM " + fleet.pushBusybox("default")
	fleet.must("env", "create", "prod", "--tier", "production")
	for name, test := range map[string]func(*testing.T, *repo, string){
		"Plain Directory": upPlainDirectory, "monorepo": upMonorepo, "failures": upFailures, "refusals": upRefusals, "interrupt": upInterrupt,
		"waiting": upWaiting, "secrets": upSecrets, "stack": upCompose, "provenance": upProvenance,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := *fleet
			f.t = t
			test(t, &repo{&f, f.path(name)}, from)
		})
	}
}

func upPlainDirectory(t *testing.T, dir *repo, from string) {
	f := dir.f
	dir.write(map[string]string{
		"Dockerfile": from + pageDockerfile, "index.html": "one", ".env": "secret", ".gitignore": "*.key", "a.key": "secret",
	})
	f.in(dir.dir, "up").want(t, 2, "add EXPOSE")
	dir.write(map[string]string{
		"Dockerfile": from + pageDockerfile + "EXPOSE 9000\n",
		"Procfile":   "web: echo listening && exec httpd -f -p $PORT -h /www\nworker: sleep 1\n",
	})
	var out struct {
		URL        string
		Deployment struct{ Service, Environment, Release string }
	}
	r := f.in(dir.dir, "up", "-o", "json").want(t, 0, "port 9000", "will not run: worker", ".env is not uploaded")
	if r.decode(t, &out); out.Deployment.Service != "plain-directory" || out.Deployment.Environment != "dev" || servedAt(t, out.URL) != "one" {
		t.Fatal(r)
	}
	for _, file := range []string{"/.env", "/a.key"} {
		if page := servedAt(t, out.URL+file); !strings.Contains(page, "404") {
			t.Errorf("%s was uploaded: %s", file, page)
		}
	}
	f.in(dir.dir, "service", "logs", "dev", "--service", "plain-directory").want(t, 0, "listening")
}

func upMonorepo(t *testing.T, dir *repo, from string) {
	f := dir.f
	dir.write(map[string]string{
		"other/Dockerfile": "FROM unused", "web/Dockerfile": from + pageDockerfile, "web/index.html": "committed",
		"web/.slipway/service.yaml": "service: site\nbuild: .\nenvironments: { prod: { approvals: 1 } }\n" + quickDeploy,
	})
	dir.git("init", "-q", "-b", "main")
	dir.commit(nil)
	dir.write(map[string]string{"web/index.html": "changed"})
	f.in(dir.dir+"/web", "up").want(t, 0, "site r1 is running in dev at http://site.dev.localhost:")
	var s struct{ URL string }
	if f.in(dir.dir+"/web", "service", "show", "dev", "-o", "json").decode(t, &s); servedAt(t, s.URL) != "changed" {
		t.Errorf("got %+v", s)
	}

	cmd := f.command("up", "prod")
	cmd.Dir = dir.dir + "/web"
	waiting := f.attach(cmd)
	f.eventually("up says what it waits for", func() bool { return strings.Contains(waiting.stderr.String(), "slipway promotion approve") })
	f.must("promotion", "cancel", strings.TrimSpace(f.must("promotion", "ls", "prod", "--service", "site", "-o", "name").stdout))
	waiting.end().want(t, 3, "0 of 1 approvals")
}

func upFailures(t *testing.T, dir *repo, from string) {
	dir.write(map[string]string{"Dockerfile": from + "\n\nRUN echo no such library && exit 7\n"})
	dir.f.in(dir.dir, "up", "--quiet").want(t, 1, "Dockerfile:3", "exit 7")
	dir.write(map[string]string{"Dockerfile": from + "\nEXPOSE 80\nCMD echo cannot open the database; exit 1\n"})
	dir.f.in(dir.dir, "up").want(t, 1, "cannot open the database")
	dir.write(map[string]string{
		"Dockerfile":            from + pageDockerfile,
		".slipway/service.yaml": "service: failures\ndeploy: { port: 81, health: { interval: 200ms, healthy_after: 0, deadline: 15s } }\n",
	})
	dir.f.in(dir.dir, "up").want(t, 1, "8080, and not on port 81", "change deploy.port")
}

func upRefusals(t *testing.T, dir *repo, from string) {
	f := dir.f
	dir.write(map[string]string{"Dockerfile": from + pageDockerfile, "taken.yaml": "service: refusals\ndeploy: { replicas: 0 }"})
	f.in(dir.dir, "deploy", "dev", "-f", "taken.yaml", "--image", busybox).want(t, 0)
	f.must("tenant", "create", "other", "--grant", "host_access")
	as := func(role string, args ...string) result {
		user := *f
		user.token = strings.TrimSpace(f.must("token", "create", "--user", role, "--role", role, "--tenant", "other", "--quiet").stdout)
		return user.in(dir.dir, args...)
	}
	f.in(dir.dir, "up", "bta", "--tenant", "other").want(t, exitNotFound, "bta")
	as("member", "up").want(t, 2, "belongs to another tenant", "--service")
	as("viewer", "up", "--service", "free").want(t, exitRefused, "member")
	if runs := f.must("runs", "ls", "--tenant", "other", "-o", "name").stdout; runs != "" {
		t.Errorf("a refused command started a build: %s", runs)
	}
}

func upInterrupt(t *testing.T, dir *repo, from string) {
	f := dir.f
	dir.write(map[string]string{"Dockerfile": from + "\nRUN echo step $((40+2)) && sleep 600\n"})
	cmd := f.command("up")
	cmd.Dir = dir.dir
	s := f.attach(cmd)
	f.eventually("the build runs", func() bool { return strings.Contains(s.stderr.String(), "step 42") })
	s.signal(syscall.SIGINT)
	s.end().want(t, 130, "canceled the build")
	id := strings.TrimSpace(f.must("runs", "ls", "--workflow", "build-interrupt", "-o", "name").stdout)
	if r := f.wait(id); r.State != "canceled" {
		t.Errorf("the build is %s", r.State)
	}
}

func upWaiting(t *testing.T, dir *repo, from string) {
	f := dir.f
	f.must("tenant", "create", "small", "--grant", "host_access")
	f.must("tenant", "quota", "small", "--cpu", "1")
	dir.write(map[string]string{
		"Dockerfile": from, ".slipway/service.yaml": "service: waiting\nbuild: { resources: { cpu: 1.5 } }\ndeploy: {}\n",
	})
	cmd := f.command("up", "--tenant", "small")
	cmd.Dir = dir.dir
	s := f.attach(cmd)
	f.eventually("up says why its build waits", func() bool { return strings.Contains(s.stderr.String(), "image | waits: ") })
	id := strings.TrimSpace(f.must("runs", "ls", "--workflow", "build-waiting", "-o", "name").stdout)
	s.signal(syscall.SIGINT)
	s.end().want(t, 130, "run "+id+"\n")
}

func upSecrets(t *testing.T, dir *repo, from string) {
	dir.write(map[string]string{
		"Dockerfile": from, ".slipway/service.yaml": "service: secrets\nbuild: { secrets: [token] }\ndeploy: {}\n",
	})
	cmd := dir.f.command("secret", "set", "token", "--protected")
	cmd.Stdin = strings.NewReader("a-long-value")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if r := dir.f.in(dir.dir, "up").want(t, 1, "cannot use protected secrets"); strings.Contains(r.stderr, "forks") {
		t.Error(r)
	}
	dir.write(map[string]string{".slipway/service.yaml": "service: secrets\nbuild: .\ndeploy: { secrets: { A: absent, B: token } }\n"})
	r := dir.f.in(dir.dir, "up").want(t, 5, "slipway secret set absent --environment dev", "token is available only to releases")
	if strings.Contains(r.stderr, "Building") {
		t.Errorf("the build has started: %v", r)
	}
}

func upCompose(t *testing.T, dir *repo, from string) {
	f := dir.f
	// The front end exits unless its peer already answers, although its name sorts first.
	dir.write(map[string]string{
		".env": "STORE_PASSWORD=from-dot-env", "front/Dockerfile": from + pageDockerfile, "stock.txt": "in stock",
		"compose.yaml": `services:
  front:
    build: front
    command: sh -ec 'wget -O /www/index.html http://store:81/ && exec httpd -f -p 80 -h /www'
    ports: ["8080:80"]
  store:
    image: ` + strings.TrimPrefix(from, "FROM ") + `
    command: sh -ec 'echo $$(cat /stock) $$PASSWORD >/tmp/index.html && exec httpd -f -p 81 -h /tmp'
    environment: { PASSWORD: "${STORE_PASSWORD}" }
    volumes: ["./stock.txt:/stock:ro"]
    stop_signal: SIGKILL
`,
	})
	f.in(dir.dir, "init").want(t, 0, "stack-store-password")
	var out struct{ Services []struct{ URL string } }
	r := f.in(dir.dir, "up", "-o", "json").want(t, 0, "in order: stack-store, stack-front")
	r.decode(t, &out)
	if len(out.Services) != 2 || out.Services[0].URL != "" || servedAt(t, out.Services[1].URL) != "in stock from-dot-env" {
		t.Error(r)
	}
	f.in(dir.dir, "up", "prod").want(t, exitNotFound, "slipway secret set stack-store-password --environment prod")
}

func upProvenance(t *testing.T, dir *repo, from string) {
	dir.write(map[string]string{
		"Dockerfile":  from + "\nEXPOSE 80\n",
		"policy.yaml": "policy: built\napplies: { service: provenance }\npromote: { provenance: { ref: protected } }\n",
	})
	dir.f.in(dir.dir, "policy", "apply", "-f", "policy.yaml").want(t, 0)
	dir.f.in(dir.dir, "up", "prod").want(t, 1, "provenance gate of", "policy built", "uploads this directory")
	if runs := dir.f.must("runs", "ls", "--workflow", "build-provenance", "-o", "name").stdout; runs != "" {
		t.Errorf("a refused command started a build: %s", runs)
	}
}
