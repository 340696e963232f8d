package wal

import (
	"archive/tar"
	"bytes"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"path"
	"regexp"
	"slices"
	"time"

	"github.com/slipway-ci/slipway/shared/service"
)

// The configuration files are not in the WAL, so the archive gets a copy of them whenever they change.

const (
	// maxSettings bounds the tar archive of the files. Beyond it, a restore has those of its base backup.
	maxSettings = 4 << 20
	// settingsDir is where a restore gets the files, below the data directory.
	settingsDir = "pg_wal/settings"
)

var settingsFile = regexp.MustCompile(`^(conf\.d/)?[^/.][^/]*\.(conf|crt|crl|key|pem)$`)

// settingsQuery prints a checksum of the main files' sizes and times. Those have whole seconds, so it changes again after a second.
// Other files count when the server reloads them: one that it cannot read would end the session.
const settingsQuery = `SELECT md5(concat(pg_conf_load_time(),
		string_agg(concat_ws(' ', name, size, change, change > now() - interval '1.5 s'), '' ORDER BY name)))
	FROM unnest('{postgresql.conf,postgresql.auto.conf,pg_hba.conf,pg_ident.conf}'::text[]) name, pg_stat_file(name, true)`

// saveSettings uploads the configuration files, unless they are as this session has last uploaded them.
func (s *Session) saveSettings(a *service.WALArchive, upload func(chunk []byte) (int, error)) error {
	var checksum string
	err := s.query(settingsQuery, &checksum)
	if err != nil || checksum == s.settings {
		return err
	}
	files, err := s.readSettings()
	if err != nil {
		return err
	}
	if len(files) > 0 && len(files) < maxSettings {
		h := header{Version: settingsVersion, Start: a.End, After: a.Until.UnixMicro(), Until: a.Until.UnixMicro()}
		chunk, err := binary.Append(nil, binary.BigEndian, h)
		if err != nil {
			return err
		}
		stored, err := upload(append(chunk, files...))
		if err != nil {
			return err
		}
		a.Stored += int64(stored)
	}
	s.settings = checksum
	return nil
}

// readSettings runs tar through psql.
func (s *Session) readSettings() ([]byte, error) {
	_, err := fmt.Fprintf(s.stdin, `\! cd "$PGDATA" && tar -chf - -- *.conf conf.d/*.conf *.crt *.crl *.key *.pem 2>/dev/null |`+
		` head -c %d | base64; echo .`+"\n", maxSettings)
	if err != nil {
		return nil, err
	}
	var text []byte
	for len(text) <= 2*maxSettings {
		line, err := s.stdout.ReadSlice('\n')
		if err != nil {
			return nil, err
		}
		if string(line) == ".\n" {
			return base64.StdEncoding.AppendDecode(nil, text)
		}
		text = append(text, line...)
	}
	return nil, errors.New("the database's container has returned too much for its configuration files")
}

// settings collects the configuration files of a restore by their names.
type settings map[string][]byte

// add takes the files that were last changed before a time, which may be zero. It ignores the
// damaged rest of an archive: the data must not depend on what a user has done to the files.
func (s settings) add(archive []byte, target time.Time) {
	size := 0
	for _, data := range s {
		size += len(data)
	}
	in := tar.NewReader(bytes.NewReader(archive))
	for {
		h, err := in.Next()
		if err != nil || h.Size > int64(2*maxSettings-size) {
			return
		}
		data, err := io.ReadAll(in)
		if err != nil {
			return
		}
		inTime := target.IsZero() || !h.ModTime.After(target)
		if h.Typeflag == tar.TypeReg && settingsFile.MatchString(h.Name) && inTime {
			size += len(data) - len(s[h.Name])
			s[h.Name] = data
		}
	}
}

// AddSettings writes the configuration files that AddWAL has found.
func (d *Directory) AddSettings() error {
	created := map[string]bool{}
	for _, name := range slices.Sorted(maps.Keys(d.settings)) {
		for _, dir := range []string{".", path.Dir(name)} {
			if created[dir] {
				continue
			}
			created[dir] = true
			h := *d.owner
			h.Typeflag = tar.TypeDir
			h.Mode = 0o700
			h.Name = path.Join(d.Name, settingsDir, dir)
			if err := d.Out.WriteHeader(&h); err != nil {
				return err
			}
		}
		h := *d.owner
		h.Name = path.Join(d.Name, settingsDir, name)
		h.Size = int64(len(d.settings[name]))
		if err := d.Out.WriteHeader(&h); err != nil {
			return err
		}
		if _, err := d.Out.Write(d.settings[name]); err != nil {
			return err
		}
	}
	return nil
}
