package tlsnames

import (
	"crypto/x509/pkix"
	"encoding/asn1"
	"fmt"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/seeded"
)

var (
	commonName = asn1.ObjectIdentifier{2, 5, 4, 3}
	email      = asn1.ObjectIdentifier{1, 2, 840, 113549, 1, 9, 1}
	userID     = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 1}
	domain     = asn1.ObjectIdentifier{0, 9, 2342, 19200300, 100, 1, 25}
)

func pair(oid asn1.ObjectIdentifier, tag int, value string) attribute {
	return attribute{oid, asn1.RawValue{Tag: tag, Bytes: []byte(value)}}
}

func TestKafkaName(t *testing.T) {
	for want, a := range map[string]attribute{
		"1.2.840.113549.1.9.1=#1603614062": pair(email, asn1.TagIA5String, "a@b"),
		"2.5.4.5=#130137":                  pair(asn1.ObjectIdentifier{2, 5, 4, 5}, asn1.TagPrintableString, "7"),
		"STREET=Straße":                    pair(asn1.ObjectIdentifier{2, 5, 4, 9}, asn1.TagUTF8String, "Straße"),
		"UID=a":                            pair(userID, asn1.TagIA5String, "a"),
		`CN=\ \ a\=b\#c\, ~\00\ `:          pair(commonName, asn1.TagUTF8String, "  a=b#c, ~\x00 "),
		"CN=#120137":                       pair(commonName, asn1.TagNumericString, "7"),
		"CN=é":                             pair(commonName, asn1.TagBMPString, "\x00\xe9"),
	} {
		if got := KafkaName(must.Get(asn1.Marshal([]attributeSET{{a}}))(t)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
	der := must.Get(asn1.Marshal([]attributeSET{{pair(commonName, asn1.TagBMPString, "\x00a")}}))(t)
	if got := OldKafkaName(der); got != `CN=\00a` {
		t.Errorf("the name in Java 17 is %s", got)
	}
}

func randomAttribute(t *rapid.T) attribute {
	other := asn1.ObjectIdentifier{2, 5, 4, rapid.IntRange(3, 65).Draw(t, "number")}
	oid := rapid.SampledFrom([]asn1.ObjectIdentifier{other, other, commonName, email, userID, domain}).Draw(t, "type")
	encoding := rapid.SampledFrom([]struct {
		tag     int
		pattern string
	}{
		{asn1.TagUTF8String, `[a1é日 \r\n\x00"#+,;<=>\\~]{0,5}`}, {asn1.TagPrintableString, `[aB +,=]{1,5}`}, {asn1.TagIA5String, `[a@#]{1,5}`},
		{asn1.TagT61String, `[aé]{1,3}`}, {asn1.TagBMPString, `([\x00N][a,]){1,3}`}, {asn1.TagNumericString, `[0-9]{1,3}`},
	}).Draw(t, "encoding")
	return pair(oid, encoding.tag, rapid.StringMatching(encoding.pattern).Draw(t, "value"))
}

func randomName(t *rapid.T) (name []attributeSET) {
	for range rapid.IntRange(1, 3).Draw(t, "parts") {
		name = append(name, rapid.SliceOfN(rapid.Custom(randomAttribute), 1, 2).Draw(t, "part"))
	}
	return name
}

func TestSpellingsHaveOneCanonicalForm(t *testing.T) {
	seeded.Check(t, func(r *rapid.T) {
		der := must.Get(asn1.Marshal(randomName(r)))(t)
		var parsed pkix.RDNSequence
		must.Get(asn1.Unmarshal(der, &parsed))(t)
		want := Canonical(KafkaName(der))
		for _, name := range []string{DistinguishedName(der), parsed.String()} {
			if got := Canonical(name); got != want || got == "" {
				r.Fatalf("%q becomes %q, want %q", name, got, want)
			}
		}
	})
	for _, other := range []string{`CN=a\,O=b`, "CN=a+O=b", "O=b,CN=a", "CN=A,O=b", `CN=a\ ,O=b`, "CN=a,O=b,"} {
		if Canonical(other) == Canonical("CN=a,O=b") {
			t.Errorf("%s matches another subject", other)
		}
	}
}

const mappedSubject = "CN=App,OU=a/b,O=Example"

// mappings have the results of Kafka 4.4. An empty one means that no rule matches.
var mappings = map[string]string{
	"DEFAULT":                                mappedSubject,
	"RULE:^CN=(.*?),OU=.*$/$1/":              "App",
	"RULE:CN=App/x/":                         "",
	"RULE:^O=(.*)$/$1/ ,\n DEFAULT":          mappedSubject,
	`RULE:^CN=(\w+),OU=a\/b,O=(.*)$/$1@$2/L`: "app@example",
	`RULE:CN=(?<n>\w+).*/${n}_$1x$12\$\//U`:  "APP_APPXAPP2$/",
	"RULE:.*/x/":                             "xx",
	"RULE:^.*$/x/,DEFAULT":                   "x",
	"RULE:CN=(.*?),.*?/$1/":                  "AppOU=a/b,O=Example",
}

func TestRules(t *testing.T) {
	for text, want := range mappings {
		got, ok := must.Get(ParseRules(text))(t).Apply(mappedSubject)
		if ok != (want != "") || ok && got != want {
			t.Errorf("%s: %q, %v, want %q", text, got, ok, want)
		}
	}
	for text, want := range map[string]string{
		"DEFAULT,RULE:a/b": "rule 2: expected", "RULE:(?=a)/b/": "RE2", "RULE:(a)/$2/": "no group $2", "RULE:[a&&b]/c/": "&&",
	} {
		if _, err := ParseRules(text); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: %v, want %s", text, err, want)
		}
	}
}

func FuzzRules(f *testing.F) {
	for text := range mappings {
		f.Add(text, mappedSubject)
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		rules, _ := ParseRules(text)
		if got, ok := rules.Apply(name); !ok && got != name {
			t.Fatalf("no rule matches, but the name became %q", got)
		}
	})
}

func FuzzCanonical(f *testing.F) {
	f.Add(`1.2.840.113549.1.9.1=#1603614062, cn=\C3\A9+UID=\<\<22\,1\,97\>\>`)
	f.Fuzz(func(t *testing.T, name string) {
		if got := Canonical(name); got != "" && Canonical(name+",O=x") != got+",O=x" {
			t.Fatalf("%q does not end where %q does", name, got)
		}
	})
}
