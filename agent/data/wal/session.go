package wal

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/slipway-ci/slipway/shared/base/id"
	"github.com/slipway-ci/slipway/shared/service"
)

// Command runs in the database's container, and serves a Session. It exits at the first error.
var Command = []string{"/bin/sh", "-c", `PGPASSWORD=$POSTGRES_PASSWORD PGAPPNAME=slipway-backup \
	PGOPTIONS='-c log_statement=none -c log_min_duration_statement=-1 -c statement_timeout=0 -c search_path=pg_catalog -c role=none' \
	exec psql --no-psqlrc --no-password --quiet --no-align --tuples-only --field-separator ' ' --set ON_ERROR_STOP=1 --dbname postgres`}

const (
	// keepLimit bounds the WAL that a slot retains, unless the server has a limit.
	keepLimit  = "2GB"
	slotPrefix = "slipway_"
	// readSize bounds the server's memory for one read.
	readSize = 1 << 20
)

// ErrBroken says that an archive can never be continued.
var ErrBroken = errors.New("the database has deleted WAL that was not uploaded, as it does beyond max_slot_wal_keep_size")

// Session is a connection to a database through Command.
type Session struct {
	stdin  io.Writer
	stdout *bufio.Reader
	slot   string
	// WithSettings adds the configuration files to the archive. An agent without ci.CapDataInventory cannot restore it then.
	WithSettings bool
	// settings is the result of settingsQuery at their last upload.
	settings string
}

// NewSession returns the session for the archive of a backup.
func NewSession(stdin io.Writer, stdout io.Reader, backup string) *Session {
	return &Session{stdin: stdin, stdout: bufio.NewReader(stdout), slot: slotName(backup)}
}

func slotName(backup string) string { return slotPrefix + id.Hash(backup)[:16] }

// query runs statements that print one line, and scans its first fields.
func (s *Session) query(statements string, fields ...any) error {
	if _, err := io.WriteString(s.stdin, statements+";\n"); err != nil {
		return err
	}
	line, err := s.stdout.ReadSlice('\n')
	if err != nil {
		return err
	}
	_, err = fmt.Sscan(string(line), fields...)
	return err
}

// Begin creates the slot for a base backup that is about to start. It drops those of all other backups but the given ones.
func (s *Session) Begin(archiving []string) (*service.WALArchive, error) {
	var kept []string
	for _, backup := range archiving {
		kept = append(kept, slotName(backup))
	}
	err := s.query(fmt.Sprintf(`SELECT 'ALTER SYSTEM SET max_slot_wal_keep_size = ''%s''', 'DO ''BEGIN PERFORM pg_reload_conf(); END'''
		WHERE current_setting('max_slot_wal_keep_size') = '-1' \gexec
		SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots
		WHERE slot_name ~ '^%s[0-9a-f]{16}$' AND slot_name <> ALL ('{%s}')`, keepLimit, slotPrefix, strings.Join(kept, ",")))
	if err != nil {
		return nil, err
	}
	a := &service.WALArchive{}
	// Everything before the present position is in the base backup. The slot starts earlier, at the last checkpoint.
	err = s.query(fmt.Sprintf(`SELECT pg_current_wal_flush_lsn() - '0/0', ('x' || left(pg_walfile_name(lsn), 8))::bit(32)::bigint,
		pg_size_bytes(current_setting('wal_segment_size')) FROM pg_create_physical_replication_slot('%s', true)`, s.slot),
		&a.Start, &a.Timeline, &a.SegmentSize)
	a.End = a.Start
	return a, err
}

// Release lets the server delete the WAL before a position.
func (s *Session) Release(position uint64) error {
	return s.query(fmt.Sprintf(`SELECT count(pg_replication_slot_advance(slot_name, '%s')) FROM pg_replication_slots
		WHERE slot_name = '%s' AND restart_lsn < '%[1]s' AND wal_status <> 'lost'`, FormatLSN(position), s.slot))
}

// Drop deletes the slot.
func (s *Session) Drop() error {
	return s.query(fmt.Sprintf(`SELECT count(pg_drop_replication_slot(slot_name)) FROM pg_replication_slots WHERE slot_name = '%s'`, s.slot))
}

// flushed returns the end of the server's WAL, or ErrBroken unless the server has all of it from the archive's end.
func (s *Session) flushed(a *service.WALArchive) (end uint64, err error) {
	file, _ := locate(a, a.End)
	var retained, present bool
	err = s.query(fmt.Sprintf(`SELECT pg_current_wal_flush_lsn() - '0/0',
		EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '%s' AND restart_lsn <= '%s' AND wal_status <> 'lost')
			AND pg_walfile_name(pg_current_wal_lsn()) LIKE '%08X%%',
		(pg_stat_file('%s', true)).size IS NOT NULL`, s.slot, FormatLSN(a.End), a.Timeline, file), &end, &retained, &present)
	if err != nil {
		return 0, err
	}
	continues := end == a.End || (end > a.End && present)
	if !retained || !continues {
		return 0, ErrBroken
	}
	return end, nil
}

// CatchUp uploads the WAL that the server has flushed so far. It updates the archive after each chunk, and calls advanced.
func (s *Session) CatchUp(a *service.WALArchive, upload func(chunk []byte) (stored int, err error), advanced func() error) error {
	sampled := time.Now()
	end, err := s.flushed(a)
	if err == nil && s.WithSettings {
		err = s.saveSettings(a, upload)
	}
	if err != nil {
		return err
	}
	chunk := make([]byte, headerSize+min(end-a.End, maxChunk))
	for a.End < end {
		size := min(end-a.End, maxChunk)
		chunk = chunk[:headerSize+size]
		h := header{Version: chunkVersion, Start: a.End, After: a.Until.UnixMicro(), Until: a.Until.UnixMicro()}
		if a.End+size == end {
			h.Until = sampled.UnixMicro()
		}
		if _, err := binary.Encode(chunk, binary.BigEndian, h); err != nil {
			return err
		}
		if err := s.read(a, chunk[headerSize:]); err != nil {
			return err
		}
		// A file that the slot has lost meanwhile may already hold other WAL.
		if _, err := s.flushed(a); err != nil {
			return err
		}
		stored, err := upload(chunk)
		if err != nil {
			return err
		}
		a.End += size
		a.Stored += int64(stored)
		if err := advanced(); err != nil {
			return err
		}
	}
	a.Until = sampled
	return advanced()
}

// read fills data with the WAL that follows the archive.
func (s *Session) read(a *service.WALArchive, data []byte) error {
	for position := a.End; len(data) > 0; {
		file, offset := locate(a, position)
		size := min(uint64(len(data)), a.SegmentSize-offset, readSize)
		_, err := fmt.Fprintf(s.stdin, "COPY (SELECT pg_read_binary_file('%s', %d, %d)) TO STDOUT (FORMAT binary);\n", file, offset, size)
		if err != nil {
			return err
		}
		var row struct {
			Header [19]byte
			Fields uint16
			Length uint32
		}
		if err := binary.Read(s.stdout, binary.BigEndian, &row); err != nil {
			return err
		}
		if row.Fields != 1 || uint64(row.Length) != size {
			return fmt.Errorf("the server returned %d of %d bytes of %s", row.Length, size, file)
		}
		if _, err := io.ReadFull(s.stdout, data[:size]); err != nil {
			return err
		}
		if _, err := s.stdout.Discard(2); err != nil { // the trailer
			return err
		}
		data = data[size:]
		position += size
	}
	return nil
}
