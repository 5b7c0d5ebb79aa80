package ldapauth

import (
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/go-ldap/ldap/v3"
)

// These queries need no directory. test/backends compares the others with RabbitMQ.
var queries = map[string]bool{
	`{constant, true}.`:                                    true,
	"% comment\r\n {'and', []} % other":                    true,
	`{'or', []}`:                                           false,
	`{'or', [{for, []}, {constant, true}]}`:                true,
	`{'and', [{for, []}, {constant, true}]}`:               false,
	`{'not', {for, []}}`:                                   false,
	`{'not', {equals, "${vhost}", {string, <<"other">>}}}`: true,
	`{for, [{vhost, <<"a">>, {constant, false}}, {vhost, <<"/">>, {'and', []}}]}`: true,
	`{for, [{name, <<"a">>, {constant, true}}, {vhost, <<"/">>, {'and', []}}]}`:   false,
	`{equals, "${ad_domain}:${ad_user}", "corp:.*${unknown}"}`:                    false,
	`{equals, "${ad_domain}", "corp"}`:                                            true,
	`{equals, "${ad_user}", ".*/"}`:                                               false,
	`{match, "anything", "^${ad_user}"}`:                                          false,
	`{match, "${username}", "^(?!guest)corp\\\\${ad_user}$"}`:                     true,
}

func TestQueries(t *testing.T) {
	vars := userVariables(`corp\.*${vhost}`)
	vars["vhost"] = "/"
	for text, want := range queries {
		q, err := ParseQuery(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		if got, err := q.holds(&evaluation{vars: vars}); got != want || err != nil {
			t.Errorf("%s: got %t, %v", text, got, err)
		}
	}
}

func TestInvalidQueries(t *testing.T) {
	for text, want := range map[string]string{
		`{constant, true`:                          "not a valid Erlang term",
		`{constant, true} x`:                       "not a valid Erlang term",
		`{constant, "true"}`:                       "invalid query {constant",
		`{'not', {member_of, "x"}}`:                "invalid query {member_of",
		`{exists, dn}`:                             "double quotes",
		`{in_group, "x", "a)(b"}`:                  "not the name of an attribute",
		`{in_group_nested, "x", "member", deep}`:   "subtree or single_level",
		`{match, "a", "("}`:                        "invalid regular expression",
		`{for, [{permission, "read", {'or',[]}}]}`: "can never match",
		`{for, [{permission, read}]}`:              "{Variable, Value, Query}",
	} {
		if _, err := ParseQuery(text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", text, err, want)
		}
	}
}

func FuzzParseQuery(f *testing.F) {
	for text := range queries {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		ParseTags(text)
		q, err := ParseQuery(text)
		if err == nil && text != "" && q.eval == nil {
			t.Errorf("%q would allow everything", text)
		}
	})
}

// A name stays one value in a DN and in a filter.
func FuzzEscaping(f *testing.F) {
	for _, name := range []string{"a,ou=admins", " #a+b ", `a\`, "*)(uid=*", "${user_dn}", "ü\"<>;"} {
		f.Add(name)
	}
	f.Fuzz(func(t *testing.T, name string) {
		if name == "" || !utf8.ValidString(name) { // Login refuses these
			return
		}
		vars := userVariables(name)
		vars["user_dn"] = "cn=other,dc=other"
		dn, err := ldap.ParseDN(vars.fillDN("uid=${username},dc=example"))
		if err != nil || len(dn.RDNs) != 2 || len(dn.RDNs[0].Attributes) != 1 || dn.RDNs[0].Attributes[0].Value != name {
			t.Errorf("DN %v, %v", dn, err)
		}
		filter, err := ldap.CompileFilter(equalityFilter("uid", name))
		if err != nil || filter.Tag != ldap.FilterEqualityMatch || filter.Children[1].Data.String() != name {
			t.Errorf("filter %v, %v", filter, err)
		}
	})
}
