package mask

import (
	"strings"
	"testing"
	"unicode/utf16"
)

func TestReport(t *testing.T) {
	t.Parallel()
	wide := []byte("\xff\xfe")
	for _, unit := range utf16.Encode([]rune(`<?xml version="1.0" encoding="UTF-16"?><a>hunter22</a>`)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, tt := range map[string]struct {
		secret, in, want string
		text, remains    bool
	}{
		"attribute":        {secret: "hunter22", in: `<a m='x hunter22' n="hunter22"/>`, want: `<a m='x ***' n="***"/>`},
		"text and CDATA":   {secret: "hunter22", in: `<a>hunter22<![CDATA[<hunter22>]]></a>`, want: `<a>***<![CDATA[<***>]]></a>`},
		"comment":          {secret: "hunter22", in: `<a><!-- it's hunter22 --></a>`, want: `<a><!-- it's *** --></a>`},
		"escaped":          {secret: `p<w&"d`, in: `<a m="p&lt;w&amp;&quot;d"/>`, want: `<a m="***"/>`},
		"numeric escapes":  {secret: "pä&word", in: `<a>1 &lt; p&#xE4;&#38;word</a>`, want: `<a>1 &lt; ***</a>`},
		"color inside":     {secret: "hunter22", in: "<a>hunt\x1b[31mer22</a>", want: `<a>***</a>`},
		"control inside":   {secret: "hunter22", in: "<a>hunt&#1;er22</a>", want: `<a>***</a>`},
		"UTF-16":           {secret: "hunter22", in: string(wide), want: `<?xml version="1.0" encoding="UTF-8"?><a>***</a>`},
		"breaks the XML":   {secret: "it's<mine", in: `<a m='it's<mine'/>`, want: `<a m='***'/>`},
		"part of the tags": {secret: "test", in: `<testcase name="test"/>`, want: `<testcase name="***"/>`, remains: true},
		"no secret":        {secret: "hunter22", in: "<a>\x1b[31m\xe4\r\n</a>", want: "<a>\x1b[31m\xe4\r\n</a>"},
		"Markdown":         {secret: "hunter22", in: "# <hunter22\n", want: "# <***\n", text: true},
	} {
		got, ok := New(tt.secret).Report([]byte(tt.in), !tt.text)
		if string(got) != tt.want || ok == tt.remains {
			t.Errorf("%s: got %q, complete %t; want %q, %t", name, got, ok, tt.want, !tt.remains)
		}
	}
}

func FuzzReport(f *testing.F) {
	for _, seed := range []string{`<a m="`, "<![CDATA[", "<![CDATA[]]>", "<!--", "<", `<a '>`, "&#", "<?xml "} {
		f.Add(seed, "</a>")
	}
	m := New("hunter22")
	f.Fuzz(func(t *testing.T, before, after string) {
		if got, ok := m.Report([]byte(before+"hunter22"+after), true); ok && strings.Contains(string(got), "hunter22") {
			t.Errorf("%q counts as masked", got)
		}
	})
}
