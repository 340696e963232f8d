package project

import (
	"path"
	"regexp"
	"slices"
	"strings"
)

var rustLanguage = language{name: "Rust", manifests: "Cargo.toml", programs: "cargo", detect: rustRecipe}

const rustImage = "rust:1-bookworm"

const rustTemplate = `
FROM {{.Toolchain}} AS build
WORKDIR /app
{{args}}
{{.Dependencies}}
{{install "" ""}}
{{assets}}
{{run .Build}} && \
    mkdir /out && find target/release -maxdepth 1 -type f -executable -exec mv {} /out \; && rm -rf target
{{clean "node_modules .cargo"}}
FROM debian:bookworm-slim
{{apt .Packages}}
{{home .User}}
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/
COPY --from=build --chown={{.User}} /app /app
COPY --from=build /out/ target/release/
ENV PATH=/app/target/release:$PATH{{if .Rocket}} ROCKET_ADDRESS=0.0.0.0{{end}}
{{start .User}}
`

var (
	cargoName     = regexp.MustCompile(`(?m)^name\s*=\s*"([\w-]+)"`)
	cargoDefault  = regexp.MustCompile(`(?m)^default-run\s*=\s*"([\w-]+)"`)
	cargoBinary   = regexp.MustCompile(`^src/bin/([\w-]+)(?:/main)?\.rs$`)
	rustRocket    = regexp.MustCompile(`(?m)^rocket\b`)
	rustDaemon    = regexp.MustCompile(`(?m)^daemonize\b`)
	rustServer    = regexp.MustCompile(`TcpListener|HttpServer|::serve\(|Server::|\.listen\(`)
	rustReadsPort = regexp.MustCompile(`(?i:var|env)\w*(?:::<\w+>)?\s*[(=]\s*"PORT"|str = "PORT"`)
	rustPort      = regexp.MustCompile(`(?:(?:0\.0\.0\.0|127\.0\.0\.1)(?::|",\s*)|, [01]\],\s*|\bport\.unwrap_or\()(\d{2,5})\b`)
)

func rustRecipe(s source) (*Recipe, error) {
	r := newRecipe(s, rustTemplate, "target")
	r.inHome = true
	r.Toolchain = rustImage
	r.note("Rust, in the current version unless rust-toolchain.toml names another")
	dirs := []string{"."}
	if strings.Contains(s.read("Cargo.toml"), "[workspace]") {
		dirs = append(dirs, s.dirsWith("Cargo.toml")...)
	}
	var candidates []candidate
	var command string
	for _, dir := range slices.DeleteFunc(dirs, func(dir string) bool { return !s.inHome(dir) }) {
		for _, name := range cargoBinaries(s.sub(dir)) {
			command = "target/release/" + name
			candidates = append(candidates, candidate{name + " in " + path.Join(dir, "Cargo.toml"), procfileLine(command)})
		}
	}
	switch {
	case len(candidates) == 0:
		return nil, noService("the Rust project has no binary")
	case mentions(s.web, "cargo"):
		return nil, noService("the image has no cargo for the web command; " + procfileLine(command))
	case s.web == "" && len(candidates) > 1:
		return nil, ambiguous("the binary", candidates)
	case s.web == "":
		r.command = command
	}
	if s.web == "" && rustDaemon.MatchString(s.read("Cargo.toml")) {
		r.warn("the program can detach as a daemon, which ends its container; if it needs an option to stay in the foreground, set deploy.command")
	}
	text := s.text(".rs")
	if rustRocket.MatchString(s.read("Cargo.toml")) {
		r.values["Rocket"] = true
		r.port = 8000
		r.command = "export ROCKET_PORT=$PORT && " + r.command
	} else if s.web != "" || rustServer.MatchString(text) {
		r.port = r.sourcePort(text, rustReadsPort, rustPort, defaultPort)
	}
	r.values["Dependencies"] = cargoDependencies.instructions(s)
	build := cargoDependencies.build("cargo build --release --workspace")
	if s.has("Cargo.lock") {
		build += " --locked"
	}
	r.values["Build"] = build
	var packages []string
	for crate, name := range map[string]string{"openssl-sys": "libssl3", "pq-sys": "libpq5", "libsqlite3-sys": "libsqlite3-0"} {
		if !s.has("Cargo.lock") || strings.Contains(s.read("Cargo.lock"), crate) {
			packages = append(packages, name)
		}
	}
	r.values["Packages"] = strings.Join(packages, " ")
	return r, nil
}

func cargoBinaries(s source) []string {
	manifest := s.read("Cargo.toml")
	if name := submatch(cargoDefault, manifest); name != "" {
		return []string{name}
	}
	var names []string
	implicitMain := s.has("src/main.rs") && !strings.Contains(manifest, `src/main.rs"`)
	for table := range strings.SplitSeq("\n"+manifest, "\n[") {
		if strings.HasPrefix(table, "[bin]]") || (implicitMain && strings.HasPrefix(table, "package]")) {
			names = append(names, submatch(cargoName, table))
		}
	}
	for _, file := range s.files {
		name := submatch(cargoBinary, file)
		if name != "" && !strings.Contains(manifest, file) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
