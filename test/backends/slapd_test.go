package backends_test

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/go-ldap/ldap/v3"

	"github.com/firemq/firemq/internal/ports"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

const (
	people = "ou=people,dc=example"
	groups = "ou=groups,dc=example"
	rootDN = "cn=root,dc=example"
)

// directory is Debian's slapd on loopback. Each person's password is the uid.
type directory struct {
	port, tlsPort int
	root          *ldap.Conn
}

func startDirectory(t *testing.T, ca *testca.Identity) *directory {
	slapd := brokertest.Need(t, ".cache", "slapd", "usr", "sbin", "slapd")
	prefix, dir, own := filepath.Join(filepath.Dir(slapd), "..", ".."), t.TempDir(), ca.Issue(t, "directory")
	// With bind_anon_dn, a bind with an empty password succeeds, as it does in Active Directory.
	conf := writeFile(dir, "slapd.conf", fmt.Sprintf(`include %[1]s/etc/ldap/schema/core.schema
include %[1]s/etc/ldap/schema/cosine.schema
include %[1]s/etc/ldap/schema/inetorgperson.schema
modulepath %[1]s/usr/lib/ldap
moduleload back_mdb.so
allow bind_anon_dn
TLSCertificateFile %[2]s
TLSCertificateKeyFile %[3]s
database mdb
suffix dc=example
rootdn %[4]s
rootpw root
directory %[5]s
dbnosync
`, prefix, own.CertFile, own.KeyFile, rootDN, dir))
	port := must(ports.Free(2))
	d := &directory{port: port[0], tlsPort: port[1]}
	cmd := exec.Command(slapd, "-d", "none", "-f", conf, "-h", fmt.Sprintf("ldap://127.0.0.1:%d ldaps://127.0.0.1:%d", d.port, d.tlsPort))
	libraries := must(filepath.Glob(filepath.Join(prefix, "usr", "lib", "*-linux-*")))
	cmd.Env = []string{"LD_LIBRARY_PATH=" + strings.Join(libraries, ":")}
	cmd.Stderr, cmd.SysProcAttr = t.Output(), brokertest.DieWithParent(syscall.SIGKILL)
	check(cmd.Start())
	t.Cleanup(func() {
		cmd.Process.Kill()
		cmd.Wait()
	})
	brokertest.Eventually(t, timeout, "slapd listens", func() bool {
		d.root, _ = ldap.DialURL("ldap://" + d.address())
		return d.root != nil
	})
	t.Cleanup(func() { d.root.Close() })
	check(d.root.Bind(rootDN, "root"))
	d.populate()
	return d
}

func (d *directory) address() string { return net.JoinHostPort("127.0.0.1", fmt.Sprint(d.port)) }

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
	check(d.root.Add(request))
}

func person(uid string) string { return "uid=" + ldap.EscapeDN(uid) + "," + people }
func group(cn string) string   { return "cn=" + cn + "," + groups }

func (d *directory) populate() {
	d.add("dc=example", "objectClass", "dcObject", "objectClass", "organization", "o", "example")
	for _, dn := range []string{people, groups, "ou=retired," + people, "ou=vhosts,dc=example", "ou=/,ou=vhosts,dc=example"} {
		d.add(dn, "objectClass", "organizationalUnit")
	}
	for _, uid := range []string{"admin", "writer", "reader", "blocked", "mixed", "a.c", "last, first (x)*"} {
		d.add(person(uid), "objectClass", "inetOrgPerson", "cn", uid, "sn", uid, "userPassword", uid,
			"mail", strings.Split(uid, ",")[0]+"@example.com", "description", "^"+uid+"\\.", "description", "^public$", "title", uid+"-title")
	}
	d.add("uid=former,ou=retired,"+people, "objectClass", "inetOrgPerson", "cn", "former", "sn", "former", "userPassword", "former")
	for cn, members := range map[string][]string{
		"admins":  {person("admin")},
		"blocked": {person("blocked")},
		"team":    {person("writer"), person("last, first (x)*"), group("writers")}, // a cycle
		"staff":   {group("team")},
		"writers": {group("staff"), person("admin")},
		"shop":    {person("reader")},
	} {
		pairs := []string{"objectClass", "groupOfNames"}
		for _, member := range members {
			pairs = append(pairs, "member", member)
		}
		d.add(group(cn), pairs...)
	}
}
