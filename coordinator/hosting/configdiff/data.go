package configdiff

import (
	"strconv"

	"github.com/slipway-ci/slipway/shared/service"
)

// data lists databases and backups.
func (s *settings) data(c *service.Config) {
	for _, db := range c.Databases {
		key := "resources." + db.Name
		s.text(key+".type", string(db.Type))
		s.text(key+".image", db.Image)
		if cpu := db.Resources.MilliCPU; cpu != 0 {
			s.text(key+".cpu", strconv.FormatFloat(float64(cpu)/1000, 'f', -1, 64))
		}
		s.size(key+".memory", db.Resources.Memory)
	}
	for _, p := range c.Backups {
		key := "volumes." + p.Name + ".backup"
		if p.Database {
			key = "resources." + p.Name + ".backup"
		}
		if p.Off {
			s.text(key, "none")
			continue
		}
		s.text(key+".schedule", p.Frequency())
		s.text(key+".tz", p.TZ)
		s.number(key+".keep", p.Keep)
		s.command(key+".dump", p.Dump)
		s.command(key+".restore", p.Restore)
	}
	s.text("data_from", c.DataFrom)
}
