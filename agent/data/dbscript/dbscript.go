// Package dbscript has the shell scripts that run in the images of databases. They need only a POSIX shell,
// the usual text tools and the database's own programs. A script reports a problem that does not fail it
// as a line on standard output that starts with "warning: ".
package dbscript

import (
	"embed"
	"strings"
)

//go:embed *.sh
var files embed.FS

// The functions that PostgreSQL's scripts share.
var (
	client  = load("postgres-client.sh")
	server  = client + load("postgres-server.sh")
	restore = server + load("postgres-restore.sh")
)

// The scripts. Each file describes its arguments and variables.
var (
	PostgresDump        = client + load("postgres-inventory.sh", "postgres-dump.sh")
	PostgresBaseBackup  = client + load("postgres-basebackup.sh")
	PostgresCheck       = load("postgres-check.sh")
	PostgresLoad        = restore + load("postgres-inventory.sh", "postgres-load.sh")
	PostgresRecover     = restore + load("postgres-recover.sh")
	PostgresOpen        = restore + load("postgres-open.sh")
	PostgresFingerprint = server + load("postgres-fingerprint.sh")
	PostgresServe       = server + load("postgres-serve.sh")
	RedisStart          = load("redis-start.sh")
	RedisDump           = load("redis-dump.sh")
	RedisLoad           = load("redis-load.sh")
	RedisPassword       = load("redis-password.sh")
	SQLiteCheck         = load("sqlite-check.sh")
)

// LoginRefused starts the warning of PostgresCheck about a password that does not work after a reset. The cause follows it.
const LoginRefused = "the service cannot log in: "

// Script is the text of a script.
type Script string

func load(names ...string) (s Script) {
	for _, name := range names {
		text, err := files.ReadFile(name)
		if err != nil {
			panic(err) // the file is embedded
		}
		s += Script(text)
	}
	return s
}

// Command returns the command line that runs the script.
func (s Script) Command(args ...string) []string {
	return append([]string{"/bin/sh", "-ec", string(s), "sh"}, args...)
}

// WithPipefail returns a volume's own dump or restore command such that each part of a pipeline can fail it.
func WithPipefail(command []string) []string {
	isLine := len(command) == 3 && command[0] == "/bin/sh" && command[1] == "-ec"
	if !isLine || !strings.Contains(command[2], "|") {
		return command
	}
	return load("pipefail.sh").Command(command[2])
}

// Warnings returns the warnings in a script's output.
func Warnings(output string) (warnings []string) {
	for line := range strings.Lines(output) {
		if text, ok := strings.CutPrefix(line, "warning: "); ok {
			warnings = append(warnings, strings.TrimSpace(text))
		}
	}
	return warnings
}
