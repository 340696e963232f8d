package instance

import (
	"embed"
	"strings"
)

// The scripts run in the images of databases. They need only a POSIX shell, the usual text tools and the database's own
// programs. A script reports a problem that does not fail it as a line on standard output that starts with "warning: ".
//
//go:embed scripts/*.sh
var scriptFiles embed.FS

// The functions that PostgreSQL's scripts share.
var (
	postgresClientFunctions  = loadScript("postgres-client.sh")
	postgresServerFunctions  = postgresClientFunctions + loadScript("postgres-server.sh")
	postgresRestoreFunctions = postgresServerFunctions + loadScript("postgres-restore.sh")
)

// The scripts. Each file describes its arguments and variables.
var (
	postgresDumpScript        = postgresClientFunctions + loadScript("postgres-inventory.sh", "postgres-dump.sh")
	postgresBaseBackupScript  = postgresClientFunctions + loadScript("postgres-basebackup.sh")
	postgresCheckScript       = loadScript("postgres-check.sh")
	postgresLoadScript        = postgresRestoreFunctions + loadScript("postgres-inventory.sh", "postgres-load.sh")
	postgresRecoverScript     = postgresRestoreFunctions + loadScript("postgres-recover.sh")
	postgresOpenScript        = postgresRestoreFunctions + loadScript("postgres-open.sh")
	postgresFingerprintScript = postgresServerFunctions + loadScript("postgres-fingerprint.sh")
	postgresServeScript       = postgresServerFunctions + loadScript("postgres-serve.sh")
	redisStartScript          = loadScript("redis-start.sh")
	redisDumpScript           = loadScript("redis-dump.sh")
	redisLoadScript           = loadScript("redis-load.sh")
	redisPasswordScript       = loadScript("redis-password.sh")
	sqliteCheckScript         = loadScript("sqlite-check.sh")
)

// loginRefused starts the warning of postgresCheckScript about a password that does not work after a reset. The cause follows it.
const loginRefused = "the service cannot log in: "

// dbScript is the text of a script.
type dbScript string

func loadScript(names ...string) (s dbScript) {
	for _, name := range names {
		text, err := scriptFiles.ReadFile("scripts/" + name)
		if err != nil {
			panic(err) // the file is embedded
		}
		s += dbScript(text)
	}
	return s
}

// Command returns the command line that runs the script.
func (s dbScript) Command(args ...string) []string {
	return append([]string{"/bin/sh", "-ec", string(s), "sh"}, args...)
}

// withPipefail returns a volume's own dump or restore command such that each part of a pipeline can fail it.
// The parser does that itself, but stored releases from before 0.9.0 have this form.
func withPipefail(command []string) []string {
	isLine := len(command) == 3 && command[0] == "/bin/sh" && command[1] == "-ec"
	if !isLine || !strings.Contains(command[2], "|") {
		return command
	}
	return loadScript("pipefail.sh").Command(command[2])
}

// scriptWarnings returns the warnings in a script's output.
func scriptWarnings(output string) (warnings []string) {
	for line := range strings.Lines(output) {
		if text, ok := strings.CutPrefix(line, "warning: "); ok {
			warnings = append(warnings, strings.TrimSpace(text))
		}
	}
	return warnings
}
