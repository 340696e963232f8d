package project

import (
	"strings"
	"testing"
)

func TestDockerfileVolumes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ dockerfile, volumes, note string }{
		"words":                 {"FROM a\nVOLUME /data /var/log/", "data:/data log:/var/log", "VOLUME /data is the volume data"},
		"JSON and a variable":   {"FROM a\nENV D=/srv\nVOLUME [\"$D/db\", \"/data\"]\nVOLUME /data", "db:/srv/db data:/data", "one instance"},
		"equal base names":      {"FROM a\nVOLUME /a/db /b/db", "db:/a/db data-2-db:/b/db", ""},
		"only the final stage":  {"FROM a AS base\nVOLUME /kept\nFROM base AS build\nVOLUME /cache\nFROM base", "kept:/kept", ""},
		"a path that is no use": {"FROM a\nVOLUME $UNSET", "", "VOLUME / gets no volume"},
	} {
		t.Run(name, func(t *testing.T) {
			config, notes := configOf(t, inspect(files{"Dockerfile": c.dockerfile}))
			var volumes []string
			for _, v := range config.Volumes {
				volumes = append(volumes, v.Name+":"+v.Path)
			}
			if strings.Join(volumes, " ") != c.volumes || !strings.Contains(notes, c.note) {
				t.Errorf("got %v with the notes:\n%s", volumes, notes)
			}
		})
	}
}

func TestProcessesCallVolumesTemporary(t *testing.T) {
	config, _ := configOf(t, inspect(files{"Dockerfile": "FROM a\nVOLUME /data", "Procfile": "web: serve\nworker: work"}))
	if err := config.CoveredPaths().Check([]string{"/data"}); err != nil || len(config.Processes) != 1 {
		t.Errorf("the processes are %+v: %v", config.Processes, err)
	}
}
