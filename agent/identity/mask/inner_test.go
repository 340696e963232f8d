package mask

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"
)

func b64(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }

// In hidden and shown, | separates the values.
var structured = map[string]struct{ secret, hidden, shown string }{
	"service account": {
		`{"type":"service_account","project_id":"shop-prod-481516","private_key_id":"f871b60d0617be19393bb66ea142887fc9621360",
		"private_key":"-----BEGIN PRIVATE KEY-----\nMIIEvQIBADAN\n-----END PRIVATE KEY-----\n","client_email":"ci@shop.iam.example",
		"token_uri":"https://oauth2.example/token","universe_domain":"googleapis.com","use_token":true}`,
		"MIIEvQIBADAN|f871b60d0617be19393bb66ea142887fc9621360",
		"service_account|shop-prod-481516|ci@shop.iam.example|https://oauth2.example/token|googleapis.com|true|private_key",
	},
	"keys of unknown meaning": {
		`{"a":"s3cr3tvalue","b":"correct horse battery staple","tier":"production","r":"us-east-1","pin":481516,"n":8080}`,
		"s3cr3tvalue|correct horse battery staple|481516", "production|us-east-1|8080",
	},
	"below a secret key": {`{"passwords":{"alice":"sesame","user":"admin"},"auth":"basic"}`, "sesame", "admin|alice|basic"},
	"array":              {"[\n  true,\n  null\n,\"x9y8z7w6\"]", "x9y8z7w6", "true,|null"},
	"Vault":              {`{"secret_id":"a1b2-c3d4","token_type":"service"}`, "a1b2-c3d4", "service"},
	"Docker":             {`{"auths":{"ghcr.io":{"auth":"` + b64("deployer:hunter two") + `"}}}`, "hunter two", "deployer|ghcr.io"},
	"kubeconfig": {
		"apiVersion: v1\r\nkind: Config\r\nclusters:\r\n- cluster: {server: 'https://k8s.example:6443'}\r\n  name: prod-eu1\r\n" +
			"users:\r\n- user:\r\n    token: 'it''s.a.token' # old\r\n    client-key-data: " + b64("-----BEGIN KEY-----\nMHcCAQEEIB\n"),
		"it's.a.token|MHcCAQEEIB", "Config|prod-eu1|https://k8s.example:6443",
	},
	"YAML documents": {"a: &x sesame\npassword: *x\n---\nkey: |\n  line one\n  line two\n", "sesame|line two", "password"},
	"dotenv": {
		"DEBUG=true\nexport DB_PASSWORD=\"a \\\"b\\\" \\$c\"\nAPI_KEY='it'\\''s here'\nPGPASSWORD=sesame # old\n" +
			"DB_HOST=db1.internal\nNODE_ENV=test",
		`a "b" $c|it's here|sesame`, "true|db1.internal|test|DB_PASSWORD",
	},
	"INI":    {"[default]\naws_secret_access_key = wJalr/K7MD+ENG\nregion = eu-west-1", "wJalr/K7MD+ENG", "eu-west-1|default"},
	"npmrc":  {"//registry.example/:_authToken=npm_abc123", "npm_abc123", "registry.example"},
	"netrc":  {"machine git.example login deployer password sesame", "sesame", "deployer|git.example"},
	"Maven":  {"<server><id>central</id><password>sesame</password></server>", "sesame", "central"},
	"header": {"Authorization: Bearer abc.def", "abc.def", "Bearer"},
	"URL": {
		"postgres://shop:p%40ss%2Fword@db.example:5432/orders?sslmode=require",
		"p@ss/word|p%40ss%2Fword", "shop|db.example|orders|require",
	},
	"URL with a raw @": {"redis://:p@ssword@cache.example", "p@ssword", "cache.example"},
	"token as user":    {"https://ghp_16C7e42F292c6912E7710c@git.example/a.git", "ghp_16C7e42F292c6912E7710c", "git.example"},
	"webhook":          {`{"url":"https://hooks.example/services/T01/x7Kp2mQ9vL4nR8sT1wYz"}`, "x7Kp2mQ9vL4nR8sT1wYz", "hooks.example"},
	"JDBC":             {"jdbc:mysql://db.example/shop?user=deployer&password=ses%21ame", "ses!ame", "deployer"},
	"MySQL":            {"deployer:sesame@tcp(db.example:3306)/shop", "sesame", "deployer"},
	"libpq":            {"host=db.example password='open sesame' dbname=shop", "open sesame", "db.example|shop"},
	"ADO.NET":          {"Server=db.example;User Id=deployer;Password=open sesame;Encrypt=True", "open sesame", "db.example|deployer|True"},
	"Azure":            {"AccountName=shop;AccountKey=Zm9v+/x9==;EndpointSuffix=core.example", "Zm9v+/x9==", "shop|core.example"},
	"base64 of JSON":   {b64(`{"type":"service_account","db":"mysql://shop:sesame@db"}`), "sesame", "service_account|shop"},
	"plain password":   {"correct horse: battery=staple", "correct horse: battery=staple", "correct|horse|staple"},
}

func TestValuesInsideStructuredSecrets(t *testing.T) {
	t.Parallel()
	for name, c := range structured {
		m := New(c.secret)
		for value := range strings.SplitSeq(c.hidden, "|") {
			if got := m.String("<" + value + ">"); got != "<***>" {
				t.Errorf("%s: %q is printed as %q", name, value, got)
			}
		}
		for value := range strings.SplitSeq(c.shown, "|") {
			if got := m.String(value); got != value {
				t.Errorf("%s: the ordinary value %q became %q", name, value, got)
			}
		}
	}
}

// A restarted agent must derive the same patterns, and each inner value must be masked.
func FuzzInnerValues(f *testing.F) {
	for _, c := range structured {
		f.Add(c.secret)
	}
	f.Fuzz(func(t *testing.T, secret string) {
		m := New(secret)
		if m == nil {
			return
		}
		if !slices.Equal(m.all.patterns, New(secret).all.patterns) {
			t.Error("the patterns differ between two calls")
		}
		for _, value := range innerValues(strings.TrimSpace(secret)) {
			if !strings.ContainsAny(value, "\r\n*") && m.String(value) == value {
				t.Errorf("%q is not masked", value)
			}
		}
	})
}
