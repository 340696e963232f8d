package imagelinks

import (
	"cmp"
	"maps"
	"testing"
)

func TestPlan(t *testing.T) {
	image := map[string]string{ // an empty value is a directory
		"/run": "", "/run/lock": "", "/var": "", "/var/run": "/run", "/var/lock": "/run/lock", "/app": "", "/app/logs": "/var/log",
	}
	stat := func(name string) (pathInfo, error) {
		link, exists := image[name]
		return pathInfo{absent: !exists, resolved: cmp.Or(link, name)}, nil
	}
	const socket = "/var/run/docker.sock"
	for name, c := range map[string]struct {
		points MountPoints
		want   Moves
	}{
		"below a link":              {MountPoints{Movable: []string{socket, "/cache"}}, Moves{socket: "/run/docker.sock"}},
		"at a link":                 {MountPoints{Movable: []string{"/var/lock/"}}, Moves{"/var/lock": "/run/lock"}},
		"beside a fixed one":        {MountPoints{Movable: []string{socket}, Fixed: []string{"/run"}}, Moves{socket: "/run/docker.sock"}},
		"a mount hides the link":    {MountPoints{Movable: []string{"/app/logs/today", "/app"}}, Moves{}},
		"a volume hides the link":   {MountPoints{Movable: []string{socket}, Fixed: []string{"/var"}}, Moves{}},
		"a volume is below a link":  {MountPoints{Movable: []string{socket, "/var/run/data"}, Fixed: []string{"/var/run/data"}}, Moves{}},
		"two end at the same place": {MountPoints{Movable: []string{socket, "/run/docker.sock"}}, Moves{}},
	} {
		got, err := plan(c.points, stat)
		if err != nil || !maps.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, c.want)
		}
	}
}
