package spec

import (
	"strings"
	"testing"
)

func TestCacheSharingWarnings(t *testing.T) {
	t.Parallel()
	const matrix = "matrix: {v: [a, b, c]}"
	for name, c := range map[string]struct{ keys, want string }{
		"inherited by a matrix": {matrix, codeMatrixCache},
		"build directory":       {matrix + ", cache: {path: [out], key: o}", codeMatrixCache},
		"explicit mode":         {matrix + ", cache: {path: out, key: o, mode: exclusive}", ""},
		"step scope":            {matrix + ", cache: {path: out, key: o, scope: step}", ""},
		"value in the key":      {matrix + ", cache: {path: out, key: 'o-${{ matrix.v }}'}", ""},
		"downloads":             {matrix + ", cache: {path: ~/.npm, key: o}", ""},
		"shards":                {"shards: 2", ""},
		"another tree":          {"cache: {path: web/node_modules, key: k}", codeCacheKey},
		"separated trees":       {"cache: {path: [web/node_modules, node_modules], key: k}", ""},
		"system directory":      {"cache: {path: /usr/local/, key: o}", codeSystemCache},
		"below one":             {"cache: {path: /usr/local/cargo/registry, key: o}", ""},
	} {
		_, problems := Parse([]byte("name: w\ntimeout: 1h\ndefaults: {image: 'node:24', cache: {path: node_modules, key: k}}\n"+
			"steps: [{id: install, run: make}, {id: test, run: make $SLIPWAY_SHARD_INDEX, "+c.keys+"}]"), Options{})
		var codes []string
		for _, p := range problems {
			codes = append(codes, p.Code)
		}
		if strings.Join(codes, " ") != c.want {
			t.Errorf("%s: want %q, got %v", name, c.want, problems)
		}
	}
}
