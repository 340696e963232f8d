package compose

import "testing"

func TestSharedFiles(t *testing.T) {
	check(t, map[string]conversion{
		"one refusal for a volume": {
			services: "\n  a: &a { image: a, volumes: ['./data:/data'] }\n  b: *a\n  c: *a",
			want:     []string{"/data: b, c mount it too", "!services.b", "!services.c"},
		},
		"two keys of one volume": {
			services: "\n  a: { image: a, volumes: ['in:/x'] }\n  b: { image: b, volumes: ['out:/y'] }\nvolumes: { in: { name: same }, out: { name: same } }",
			want:     []string{"b mounts it too"},
		},
		"nested directories": {
			services: "\n  a: { image: a, volumes: ['./media:/m'] }\n  b: { image: b, volumes: ['./media/new:/out'] }",
			want:     []string{"a: /m no longer shares files with /out of b", "!b: /out no longer"},
		},
		"a directory in mounted source": {
			services: "\n  api: { build: api, volumes: ['./api:/app'] }\n  b: { image: b, volumes: ['./api/out:/out'] }",
			want:     []string{"b: /out no longer shares files with /app of api"},
		},
		"neighbors and a service's own subdirectory": {
			services: "\n  a: { image: a, volumes: ['./m:/m', './m/sub:/m/sub'] }\n  b: { image: b, volumes: ['./m2:/m'] }",
			want:     []string{"shop-b", "!shares"},
		},
	})
}

func TestVolumeOfDockerfile(t *testing.T) {
	dockerfile := []string{"store/Dockerfile", "FROM a\nVOLUME /data"}
	check(t, map[string]conversion{
		"without a mount":  {services: "\n  store: { build: store }", files: dockerfile, want: []string{"data:/data"}},
		"with a mount":     {services: "\n  store: { build: store, volumes: ['own:/data'] }\nvolumes: { own: {} }", files: dockerfile, want: []string{"own:/data", "!data:/data"}},
		"several replicas": {services: "\n  store: { build: store, scale: 2 }", files: dockerfile, want: []string{"VOLUME /data is temporary", "temporary: [/data]", "!data:/data"}},
		"under a tmpfs": {
			services: "\n  store: { build: store, volumes: [{ type: tmpfs, target: /data }] }", files: dockerfile,
			want: []string{"temporary: [/data]", "!data:/data"},
		},
		"a known image": {services: "\n  db: { image: mongo }", want: []string{"data:/data/db", "temporary: [/data/configdb]"}},
	})
}

func TestDisabledHealthcheckStaysOff(t *testing.T) {
	check(t, map[string]conversion{
		"with a port": {services: "\n  a: { image: a, ports: ['80:80'], healthcheck: { disable: true } }", want: []string{"health: tcp: true"}},
		"a worker":    {services: "\n  a: { image: a, healthcheck: { disable: true } }", want: []string{"health: tcp: false"}},
	})
}

func TestSQLite(t *testing.T) {
	source := []string{"api/main.py", "sqlite3.connect(name)"}
	check(t, map[string]conversion{
		"in the source": {services: "\n  api: { build: api, volumes: ['./api:/app'] }", files: source, want: []string{"main.py names SQLite"}},
		"in a mount":    {services: "\n  api: { image: a, volumes: ['./api:/app'] }", files: source, want: []string{"names SQLite"}},
		"in a variable": {services: "\n  a: { image: a, environment: { DB: /srv/a.sqlite3 } }", want: []string{"DB names SQLite"}},
		"on a volume": {
			services: "\n  api: { build: api, environment: { DB: /data/a.db }, volumes: ['./data:/data'] }",
			files:    source, want: []string{"data:/data", "!SQLite"},
		},
	})
}
