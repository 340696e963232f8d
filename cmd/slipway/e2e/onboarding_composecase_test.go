//go:build e2e

package e2e

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// composeProbe is the program of every container. It reports facts as lines of `KIND NAME=VALUE`.
// A server keeps its report, and a task sends it to the service hub, where a second run adds a second report.
const composeProbe = `#!/bin/sh
if [ "$1" = report ]; then
  shift
  cat /tmp/report
  for name; do
    (answer=$(wget -qO- "http://$name:8080/self" 2>/dev/null) && echo "host $name=$answer") &
  done
  wait
  exit 0
fi
{
  echo "process command=$(printf '[%s]' "$@" | tr '\n' '~')"
  echo "process user=$(id -u):$(id -g)"
  echo "process directory=$PWD"
  tr '\n\0' '~\n' </proc/$$/environ | grep -vE '^(HOSTNAME|PWD|SHLVL)=' | sed 's/^/variable /'
  for file in $(find /mnt /run/secrets -type f 2>/dev/null); do echo "file $file=$(tr '\n' '~' <$file)"; done
} >/tmp/report
for word; do
  case $word in task=*)
    [ ! -d /mnt/data ] || echo "$word" >>/mnt/data/runs
    exec wget -qO- --post-file /tmp/report "http://$HUB_HOST:8080/cgi-bin/save?${word#task=}"
  esac
done
mkdir -p /tmp/www/cgi-bin
echo "$SELF" >/tmp/www/self
printf '%s\n' '#!/bin/sh' 'head -c $CONTENT_LENGTH >>/tmp/task-$QUERY_STRING' 'printf "Content-Type: text/plain\r\n\r\n"' >/tmp/www/cgi-bin/save
chmod +x /tmp/www/cgi-bin/save
exec httpd -f -p 8080 -h /tmp/www
`

// composePrivate is in every value that only an ignored file has.
const composePrivate = "confidential"

type composeKeys = map[string]any

// composeCase is a random Compose project.
type composeCase struct {
	*rand.Rand
	name, base            string
	services              map[string]composeKeys
	servers, tasks, hosts []string
}

func newComposeCase(seed uint64, base string) *composeCase {
	c := &composeCase{Rand: rand.New(rand.NewPCG(seed, 0)), name: fmt.Sprint("seed", seed), services: map[string]composeKeys{}}
	c.base = "${BASE:-" + base + "}" // Compose cannot pull from the cluster's registry
	c.addServer("hub")["networks"] = []string{"default", "back"}
	c.addServer(c.pick("api", "my_api"))
	web := c.addServer("web")
	web["volumes"] = append(web["volumes"].([]string), "shared:/mnt/data")
	web["depends_on"] = composeKeys{"migrate": composeKeys{"condition": "service_completed_successfully"}}
	c.addTask("migrate", web)

	own := c.container()
	own["volumes"] = append(own["volumes"].([]string), "own:/mnt/data")
	c.addTask("seed", own)
	return c
}

func (c *composeCase) pick(choices ...string) string { return choices[c.IntN(len(choices))] }

func (c *composeCase) some(choices ...string) []string {
	return slices.DeleteFunc(choices, func(string) bool { return c.IntN(2) == 0 })
}

func (c *composeCase) literal() string {
	return c.pick("plain", "two words", "", "it's", `"quoted"`, "$$HOME", "a\nb", "010", "null", "ü #x", " padded ", `back\slash`, "${SAMPLE}", "${ABSENT:-usual}")
}

func (c *composeCase) private() string {
	return c.pick("${WORD}", "a-${WORD}-b", "${PHRASE}", "${ABSENT:-${WORD}}", "${WORD}${PHRASE}", "amqp://user:${DB_PASSWORD}@queue.invalid/")
}

// container returns the keys that servers and tasks have in common.
func (c *composeCase) container() composeKeys {
	volumes := c.some("./conf:/mnt/conf:ro", "./conf/a.ini:/mnt/one.ini:ro", "./key.local:/mnt/key:ro")
	keys := composeKeys{
		"stop_signal": "SIGKILL",
		"environment": append(c.some("WORD", "BOTH=environment", "API_TOKEN=sample1"), "HUB_HOST=hub", "A="+c.literal(), "B="+c.private()),
		"env_file":    c.some("tracked.env", "env.local"),
		"secrets":     c.some("key"),
		"configs":     []composeKeys{{"source": c.pick("literal", "private", "file"), "target": "/mnt/config"}},
	}
	if c.IntN(2) == 0 {
		keys["working_dir"] = "/tmp"
	}
	if c.IntN(2) == 0 {
		keys["image"] = c.base
		volumes = append(volumes, "./app/probe:/probe:ro")
	} else {
		keys["build"] = composeKeys{"context": "app", "args": composeKeys{"BASE": c.base}}
	}
	keys["volumes"] = volumes
	return keys
}

func (c *composeCase) setCommand(keys composeKeys, args ...string) {
	switch {
	case c.IntN(2) == 0:
		keys["entrypoint"] = []string{"sh", "/probe", c.private()}
	case keys["image"] != nil:
		args = append([]string{"sh", "/probe"}, args...)
	}
	switch c.IntN(3) {
	case 0:
		keys["command"] = strings.Join(args, " ") + ` 'one word' $$literal ${SAMPLE}`
	case 1:
		keys["command"] = append(args, c.literal())
	default:
		keys["command"] = args
	}
}

func (c *composeCase) addServer(name string) composeKeys {
	keys := c.container()
	c.setCommand(keys)
	keys["environment"] = append(keys["environment"].([]string), "SELF="+name)
	keys["expose"] = []int{8080}
	keys["networks"] = composeKeys{c.pick("default", "default", "back"): composeKeys{"aliases": c.some(name+"-alias", name+"_alias")}}
	keys["healthcheck"] = composeKeys{"test": "wget -qO- http://" + c.pick(name, "127.0.0.1") + ":8080/self", "interval": "1s", "retries": 100}
	if c.IntN(2) == 0 {
		keys["user"] = c.pick("1000", "1000:2000")
	}
	c.services[name] = keys
	c.servers = append(c.servers, name)
	c.hosts = append(c.hosts, name, name+"-alias", name+"_alias")
	return keys
}

// addTask adds a task with the image, variables and mounts of a container.
func (c *composeCase) addTask(name string, like composeKeys) {
	keys := composeKeys{"user": "0", "depends_on": composeKeys{"hub": composeKeys{"condition": "service_healthy"}}}
	for _, key := range strings.Fields("image build environment env_file secrets configs volumes working_dir") {
		if like[key] != nil {
			keys[key] = like[key]
		}
	}
	keys["environment"] = slices.DeleteFunc(slices.Clone(like["environment"].([]string)), func(v string) bool { return strings.HasPrefix(v, "SELF=") })
	networks, _ := like["networks"].(composeKeys)
	for network := range networks {
		keys["networks"] = []string{network}
	}
	c.setCommand(keys, "task="+name)
	c.services[name] = keys
	c.tasks = append(c.tasks, name)
}

func (c *composeCase) files() map[string]string {
	internal := composeKeys{"internal": true}
	model, _ := json.MarshalIndent(composeKeys{ // plain data
		"services": c.services,
		"networks": composeKeys{"default": internal, "back": internal},
		"volumes":  composeKeys{"shared": nil, "own": nil},
		"secrets":  composeKeys{"key": composeKeys{"file": "key.local"}},
		"configs": composeKeys{
			"literal": composeKeys{"content": "x" + c.literal()}, "private": composeKeys{"content": c.private()}, "file": composeKeys{"file": "conf/a.ini"},
		},
	}, "", " ")
	return map[string]string{
		"compose.yaml":   string(model),
		".gitignore":     ".env\n*.local\n",
		".env":           fmt.Sprintf("SAMPLE=example\nWORD=%s\nPHRASE='%[1]s $x \"y\"'\nDB_PASSWORD=%[1]s1\n", composePrivate),
		".env.example":   "SAMPLE=example\nWORD=\n",
		"tracked.env":    "BOTH=tracked\nDERIVED=x${WORD}\nLEVEL=3 # a comment\n",
		"env.local":      fmt.Sprintf("BOTH=%s\r\nLINES=\"a\\n%[1]s\\n\"\r\nDEBUG=true\r\n", composePrivate),
		"key.local":      composePrivate + " key\n",
		"conf/a.ini":     "a\n",
		"conf/sub/b.ini": "b",
		"conf/c.local":   composePrivate,
		"app/probe":      composeProbe,
		"app/Dockerfile": "ARG BASE\nFROM $BASE\nCOPY probe /\nENV BOTH=image\n" +
			"ENTRYPOINT [\"sh\", \"/probe\", \"image-entrypoint\"]\nCMD [\"image-command\"]\n",
	}
}
