package backends_test

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	people  = "ou=people,dc=example"
	groups  = "ou=groups,dc=example"
	rootDN  = "cn=root,dc=example"
	lockout = "cn=lockout,dc=example" // a password policy
)

// directory is Debian's slapd on loopback. Each person's password is the uid.
type directory struct {
	t             *testing.T
	port, tlsPort string
	root          *ldap.Conn
}

func startDirectory(t *testing.T, ca *testca.Identity) *directory {
	slapd := brokertest.Need(t, ".cache", "slapd", "usr", "sbin", "slapd")
	prefix, dir, own := filepath.Join(filepath.Dir(slapd), "..", ".."), t.TempDir(), ca.Issue(t, "directory")
	// With bind_anon_dn, a bind with an empty password succeeds, as it does in Active Directory.
	conf := writeFile(t, dir, "slapd.conf", fmt.Sprintf(`include %[1]s/etc/ldap/schema/core.schema
include %[1]s/etc/ldap/schema/cosine.schema
include %[1]s/etc/ldap/schema/inetorgperson.schema
modulepath %[1]s/usr/lib/ldap
moduleload back_mdb.so
moduleload ppolicy.so
moduleload collect.so
allow bind_anon_dn
TLSCertificateFile %[2]s
TLSCertificateKeyFile %[3]s
database mdb
suffix dc=example
rootdn %[4]s
rootpw root
directory %[5]s
dbnosync
limits dn.exact="uid=limited,ou=people,dc=example" size=20
limits dn.exact="uid=paged,ou=people,dc=example" size=20 size.prtotal=unlimited
limits dn.exact="uid=unpaged,ou=people,dc=example" size.prtotal=disabled
overlay ppolicy
overlay collect
collectinfo ou=people,dc=example l
`, prefix, own.CertFile, own.KeyFile, rootDN, dir))
	d := &directory{t: t, port: brokertest.Port(brokertest.FreeAddress(t)), tlsPort: brokertest.Port(brokertest.FreeAddress(t))}
	cmd := exec.Command(slapd, "-d", "none", "-f", conf, "-h", fmt.Sprintf("ldap://127.0.0.1:%s ldaps://127.0.0.1:%s", d.port, d.tlsPort))
	libraries := must.Get(filepath.Glob(filepath.Join(prefix, "usr", "lib", "*-linux-*")))(t)
	cmd.Env = []string{"LD_LIBRARY_PATH=" + strings.Join(libraries, ":")}
	brokertest.Spawn(t, cmd)
	brokertest.AwaitListener(t, d.address())
	d.root = must.Get(ldap.DialURL("ldap://" + d.address()))(t)
	t.Cleanup(func() { d.root.Close() })
	must.Succeed(t, d.root.Bind(rootDN, "root"))
	d.populate()
	return d
}

func (d *directory) address() string { return net.JoinHostPort("127.0.0.1", d.port) }

// add creates an entry from pairs of attribute and value.
func (d *directory) add(dn string, pairs ...string) {
	values := map[string][]string{}
	for i := 0; i < len(pairs); i += 2 {
		values[pairs[i]] = append(values[pairs[i]], pairs[i+1])
	}
	request := ldap.NewAddRequest(dn, nil)
	for name, list := range values {
		request.Attribute(name, list)
	}
	must.Succeed(d.t, d.root.Add(request))
}

func person(uid string) string { return "uid=" + ldap.EscapeDN(uid) + "," + people }
func group(cn string) string   { return "cn=" + cn + "," + groups }

func (d *directory) addPerson(uid string, pairs ...string) {
	d.add(person(uid), append(pairs, "objectClass", "inetOrgPerson", "cn", uid, "sn", uid, "userPassword", uid)...)
}

func (d *directory) setPassword(uid, password string) {
	change := ldap.NewModifyRequest(person(uid), nil)
	change.Replace("userPassword", []string{password})
	must.Succeed(d.t, d.root.Modify(change))
}

func (d *directory) populate() {
	d.add("dc=example", "objectClass", "dcObject", "objectClass", "organization", "o", "example")
	d.add(people, "objectClass", "organizationalUnit", "l", "berlin") // each person inherits l
	d.add(lockout, "objectClass", "device", "objectClass", "pwdPolicy", "pwdAttribute", "userPassword", "pwdLockout", "TRUE", "pwdMaxFailure", "2")
	for _, dn := range []string{groups, "ou=retired," + people, "ou=vhosts,dc=example", "ou=/,ou=vhosts,dc=example"} {
		d.add(dn, "objectClass", "organizationalUnit")
	}
	for _, uid := range []string{"admin", "writer", "reader", "blocked", "mixed", "a.c", "last, first (x)*"} {
		d.addPerson(uid, "mail", strings.Split(uid, ",")[0]+"@example.com",
			"description", "^"+uid+"\\.", "description", "^public$", "title", uid+"-title")
	}
	d.add("uid=former,ou=retired,"+people, "objectClass", "inetOrgPerson", "cn", "former", "sn", "former", "userPassword", "former")
	// These users have more groups than one search of the first two may return.
	crowd := []string{"objectClass", "groupOfNames"}
	for _, uid := range []string{"limited", "paged", "unpaged"} {
		d.addPerson(uid, "mail", uid+"@example.com")
		crowd = append(crowd, "member", person(uid))
	}
	for i := range 31 {
		d.add(group(fmt.Sprint("crowd", i)), crowd...)
	}
	for cn, members := range map[string][]string{
		"admins":   {person("admin")},
		"blocked":  {person("blocked")},
		"team":     {person("writer"), person("last, first (x)*"), group("writers")}, // a cycle
		"staff":    {group("team")},
		"writers":  {group("staff"), person("admin")},
		"auditors": {group("crowd30")},
		"shop":     {person("reader")},
	} {
		pairs := []string{"objectClass", "groupOfNames"}
		for _, member := range members {
			pairs = append(pairs, "member", member)
		}
		d.add(group(cn), pairs...)
	}
}
