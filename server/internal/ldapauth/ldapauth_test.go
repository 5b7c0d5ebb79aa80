package ldapauth

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/broker/auth"
)

const userExists = `{exists, "${user_dn}"}`

func respondWith(code int) func(string, string) int {
	return func(string, string) int { return code }
}

func TestRefusedPasswordIsSentOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &directory{bindDelay: 10 * time.Millisecond}
		b := d.open(t, Options{}, userExists, "")
		var accounts []auth.Account
		for range 20 {
			accounts = append(accounts, mustLogIn(t, b))
		}
		checkAll := func(outcome string) {
			time.Sleep(time.Minute)
			var all sync.WaitGroup
			for _, a := range accounts {
				all.Go(func() { want(t, "check", openVHost(a), outcome) })
			}
			all.Wait()
		}
		checkAll(allowed)
		before := d.bindsWith("right")
		d.bindResult = respondWith(ldap.LDAPResultInvalidCredentials)
		checkAll(refused)
		checkAll(refused)
		want(t, "binds with the old password", d.bindsWith("right")-before, 1)

		d.bindResult = nil
		mustLogIn(t, b)
		checkAll(allowed)
	})
}

func TestRefusedServicePasswordIsRetriedSlowly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := new(directory)
		a := mustLogIn(t, d.open(t, Options{OtherBind: Bind{"cn=service", "old"}}, userExists, ""))
		for range 10 {
			want(t, "check", openVHost(a), failed)
		}
		want(t, "binds", d.bindsWith("old"), 1)
		d.bindResult = respondWith(ldap.LDAPResultSuccess)
		time.Sleep(time.Minute)
		want(t, "check after the account was restored", openVHost(a), allowed)
	})
}

func TestQueryWithoutSearchNeedsNoBind(t *testing.T) {
	for _, query := range []string{"", `{constant, true}`, `{'or', [{equals, "${vhost}", "/"}, ` + userExists + `]}`} {
		synctest.Test(t, func(t *testing.T) {
			d := new(directory)
			a := mustLogIn(t, d.open(t, Options{}, query, `[{management, {constant, true}}]`))
			want(t, query, openVHost(a), allowed)
			want(t, "binds", d.bindsWith("right"), 1)
		})
	}
}

func TestBindResults(t *testing.T) {
	for code, outcome := range map[int]string{
		ldap.LDAPResultInvalidCredentials: refused, ldap.LDAPResultUnwillingToPerform: refused,
		ldap.LDAPResultConstraintViolation: refused, ldap.LDAPResultInappropriateAuthentication: refused,
		ldap.LDAPResultBusy: failed, ldap.LDAPResultUnavailable: failed, ldap.LDAPResultOther: failed,
	} {
		synctest.Test(t, func(t *testing.T) {
			d := new(directory)
			b := d.open(t, Options{}, userExists, "")
			own := mustLogIn(t, b)
			served := mustLogIn(t, d.open(t, Options{OtherBind: Bind{"cn=service", "right"}}, userExists, ""))
			d.bindResult = respondWith(code)
			want(t, fmt.Sprint("check with result ", code), openVHost(own), outcome)
			want(t, fmt.Sprint("service account with result ", code), openVHost(served), failed)
			_, got := logIn(b, "right")
			want(t, fmt.Sprint("login with result ", code), got, outcome)
			if outcome == failed {
				d.bindResult = nil
				want(t, "check after the outage", openVHost(own), allowed)
			}
		})
	}
}

func TestSlowServerIsNotLeft(t *testing.T) {
	three := Options{Servers: []string{"a", "b", "c"}}
	synctest.Test(t, func(t *testing.T) {
		d := &directory{searchDelay: 30 * time.Millisecond}
		d.search = func(r searchRequest) (groups []*ldap.Entry, _ int) {
			for i := 0; i < 200 && r.filter == "(member=uid=u)"; i++ {
				groups = append(groups, &ldap.Entry{DN: fmt.Sprint("cn=", i)})
			}
			return groups, ldap.LDAPResultSuccess
		}
		mustLogIn(t, d.open(t, three, "", `[{administrator, {in_group_nested, "cn=admins"}}]`))
	})
	for _, searchDelay := range []time.Duration{0, 3 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			d := &directory{bindDelay: 7*time.Second - searchDelay - time.Millisecond, searchDelay: searchDelay}
			_, outcome := logIn(d.open(t, three, "", ""), "wrong")
			want(t, "login", outcome, refused)
			want(t, "binds", d.bindsWith("wrong"), 1)
		})
	}
}

func TestHungServersAreLeft(t *testing.T) {
	three := Options{Servers: []string{"a", "b", "c"}}
	synctest.Test(t, func(t *testing.T) {
		d := &directory{hung: map[string]bool{"a": true, "b": true}}
		b := d.open(t, three, userExists, "")
		a := mustLogIn(t, b)
		start := time.Now()
		want(t, "check", openVHost(a), allowed)
		want(t, "its duration", time.Since(start), 0)

		time.Sleep(callTimeout) // the probes end
		synctest.Wait()
		d.hung = map[string]bool{"c": true}
		var all sync.WaitGroup
		for range 10 {
			all.Go(func() { want(t, "check after the next server hung", openVHost(a), allowed) })
		}
		all.Wait()
	})
	synctest.Test(t, func(t *testing.T) {
		d := &directory{hungBinds: map[string]bool{"a": true}}
		b := d.open(t, three, "", "")
		_, outcome := logIn(b, "right")
		want(t, "login on a server that only responds to probes", outcome, failed)
		mustLogIn(t, b)
	})
}

// limitedSearch responds according to the base of a search.
func limitedSearch(r searchRequest) ([]*ldap.Entry, int) {
	entry := func(attribute string, values ...string) []*ldap.Entry {
		return []*ldap.Entry{ldap.NewEntry(r.base, map[string][]string{attribute: values})}
	}
	switch {
	case r.base == "ou=groups":
		return []*ldap.Entry{{DN: "cn=first"}}, ldap.LDAPResultSizeLimitExceeded
	case r.base == "cn=slow":
		return nil, ldap.LDAPResultTimeLimitExceeded
	case r.base == "cn=missing":
		return nil, ldap.LDAPResultNoSuchObject
	case r.base == "cn=computed" && r.filter != "(objectClass=*)":
		return nil, ldap.LDAPResultSuccess
	case r.base == "cn=computed":
		return entry("member", "uid=u"), ldap.LDAPResultSuccess
	case r.base == "cn=empty":
		return entry("other"), ldap.LDAPResultSuccess
	case r.attribute == "member" || r.base == "cn=stuck":
		return entry("member;range=0-1", "uid=a", "uid=b"), ldap.LDAPResultSuccess
	case r.attribute == "member;range=2-*":
		return entry("member;range=2-3", "uid=c", "uid=d"), ldap.LDAPResultSuccess
	}
	return entry("member;range=4-*", "uid=u"), ldap.LDAPResultSuccess
}

func TestPartialResults(t *testing.T) {
	expand := strings.NewReplacer(
		"TRUNCATED", `{in_group_nested, "cn=admins"}`, "SLOW", `{exists, "cn=slow"}`,
		"TRUE", `{constant, true}`, "FALSE", `{constant, false}`, "LISTS", `equals, "${user_dn}"`,
	).Replace
	for query, outcome := range map[string]string{
		`TRUNCATED`:                           refused,
		`{'not', TRUNCATED}`:                  refused,
		`{'or', [TRUNCATED, TRUE]}`:           allowed,
		`{'not', {'or', [TRUNCATED, FALSE]}}`: refused,
		`{'not', {'and', [TRUNCATED, TRUE]}}`: refused,
		`{'or', [SLOW, TRUE]}`:                allowed,
		`{'or', [SLOW, TRUNCATED, FALSE]}`:    failed,
		`{'not', SLOW}`:                       failed,

		`{LISTS, {attribute, "cn=computed", "member"}}`:         allowed,
		`{LISTS, {attribute, "cn=large", "member"}}`:            allowed,
		`{'not', {LISTS, {attribute, "cn=large", "member"}}}`:   refused,
		`{'not', {LISTS, {attribute, "cn=stuck", "member"}}}`:   refused,
		`{'not', {LISTS, {attribute, "cn=missing", "member"}}}`: refused,
		`{'not', {LISTS, {attribute, "cn=empty", "member"}}}`:   allowed,
	} {
		synctest.Test(t, func(t *testing.T) {
			d := &directory{search: limitedSearch}
			want(t, query, openVHost(mustLogIn(t, d.open(t, Options{GroupBase: "ou=groups"}, expand(query), ""))), outcome)
		})
	}
	synctest.Test(t, func(t *testing.T) {
		d := &directory{search: limitedSearch}
		b := d.open(t, Options{GroupBase: "ou=groups"}, "", expand(`[{administrator, TRUNCATED}, {monitoring, SLOW}, {management, TRUE}]`))
		want(t, "tags", fmt.Sprint(mustLogIn(t, b).Tags), "[management]")
	})
}

func TestLookupMustFindOneEntry(t *testing.T) {
	for matches, outcome := range []string{refused, allowed, refused} {
		synctest.Test(t, func(t *testing.T) {
			d := &directory{search: func(searchRequest) (found []*ldap.Entry, _ int) {
				for range matches {
					found = append(found, &ldap.Entry{DN: "uid=found"})
				}
				return found, ldap.LDAPResultSuccess
			}}
			_, got := logIn(d.open(t, Options{LookupAttribute: "uid", LookupBase: "ou=people", LookupBind: Bind{DN: Anonymous}}, "", ""), "right")
			want(t, fmt.Sprint(matches, " matches"), got, outcome)
		})
	}
}
