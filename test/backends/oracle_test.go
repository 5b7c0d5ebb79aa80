package backends_test

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/testca"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// probe is an attempt with the outcome that both brokers must give.
type probe struct {
	name, want string
	run        func(node) string
}

func overAMQP(login, vhost, what string, op channelOp, want string) probe {
	return probe{fmt.Sprint(login, " in ", vhost, " ", what), want, func(n node) string { return n.amqp(login, vhost, op) }}
}

// differs gives a probe the outcome on RabbitMQ that docs/differences.md lists.
func differs(p probe, onRabbitMQ string) probe {
	return probe{p.name, p.want + ", RabbitMQ " + onRabbitMQ, func(n node) string {
		if n["fire"] == "" { // only FireMQ has this listener
			return p.want + ", RabbitMQ " + p.run(n)
		}
		return p.run(n) + ", RabbitMQ " + onRabbitMQ
	}}
}

func logsIn(login, want string) probe { return overAMQP(login, "/", "logs in", nothing, want) }

func sends(login, name, want string, protocols ...string) (probes []probe) {
	for _, p := range protocols {
		probes = append(probes, probe{fmt.Sprint(login, " sends ", name, " over ", p), want, func(n node) string { return senders[p](n, login, name) }})
	}
	return probes
}

// sees gives the user's tags and vhosts, or the status of the refusal.
func sees(login, want string) probe {
	return probe{login + " uses the API", want, func(n node) string {
		var user struct{ Tags []string }
		var vhosts []struct{ Name string }
		status, body, _ := strings.Cut(n.api(login, "GET", "/whoami", ""), " ")
		if status != "200" {
			return status
		}
		err := errors.Join(json.Unmarshal([]byte(body), &user), n.apiAs(login).TryGet("/api/vhosts", &vhosts))
		if err != nil {
			return err.Error()
		}
		return fmt.Sprint(slices.Compact(slices.Sorted(slices.Values(user.Tags))), vhosts)
	}}
}

// definitions has users whose stored password is "stored", with permissions on names that start
// with "own".
func definitions(t *testing.T) string {
	digest := sha256.Sum256([]byte("saltstored"))
	hash := base64.StdEncoding.EncodeToString(append([]byte("salt"), digest[:]...))
	var users, permissions []string
	for _, name := range []string{"local", "mixed", "web-mixed"} {
		users = append(users, fmt.Sprintf(`{"name":%q,"password_hash":%q,"hashing_algorithm":"rabbit_password_hashing_sha256","tags":["management"]}`, name, hash))
		permissions = append(permissions, fmt.Sprintf(`{"user":%q,"vhost":"/","configure":"^own","write":"^own","read":"^own"}`, name))
	}
	return writeFile(t, t.TempDir(), "definitions.json", fmt.Sprintf(`{"vhosts":[{"name":"/"},{"name":"secret"},{"name":"shop"}],"users":[%s],"permissions":[%s]}`,
		strings.Join(users, ","), strings.Join(permissions, ",")))
}

// compare runs the probes against RabbitMQ and FireMQ, which read the same files apart from their
// ports. The service must get the same requests from both for the user web-trace.
func compare(t *testing.T, service *service, conf, advanced string, probes []probe) {
	conf += "load_definitions = " + definitions(t) + "\n"
	f := flags{}
	listeners := []string{"http", "mqtt", "stomp", "stream"}
	if strings.Contains(conf, "\nssl_options") {
		listeners = append(listeners, "amqps")
		f = flags{"amqps": brokertest.AnyPort, "fires": "off"}
	}
	const plugins = "rabbitmq_auth_mechanism_ssl,rabbitmq_auth_backend_ldap,rabbitmq_auth_backend_http,rabbitmq_auth_backend_cache"
	oracle := brokertest.StartRabbitMQ(t, brokertest.RabbitMQOptions{Listeners: listeners, Plugins: plugins, Conf: conf, Advanced: advanced})
	rabbit := node{}
	for _, flag := range append(listeners, "amqp") {
		rabbit[flag] = oracle.Addr(flag)
	}
	firemq := start(t, f, "rabbitmq.conf", conf, "advanced.config", advanced)

	var requests []string
	for name, n := range map[string]node{"RabbitMQ": rabbit, "FireMQ": firemq.node} {
		var all sync.WaitGroup // RabbitMQ delays each refusal by three seconds
		for _, p := range probes {
			all.Go(func() { want(t, name+": "+p.name, p.run(n), p.want) })
		}
		all.Wait()
		// FireMQ checks an MQTT client's queue when it connects, and RabbitMQ when it subscribes.
		trace := slices.DeleteFunc(service.take("web-trace"), func(r string) bool { return strings.Contains(r, "mqtt-subscription-") })
		requests = append(requests, strings.Join(slices.Compact(slices.Sorted(slices.Values(trace))), "\n"))
	}
	if requests[0] != requests[1] || requests[0] == "" {
		t.Errorf("the requests differ:\n%s\n\n%s", requests[0], requests[1])
	}
}

var shared = []string{"AMQP 0-9-1", "AMQP 1.0", "MQTT", "STOMP", "stream"}

func httpProbes() []probe {
	return slices.Concat([]probe{
		logsIn("web &=ü", ok), logsIn("web:wrong", noLogin), logsIn("web:", noLogin),
		overAMQP("web", "secret", "opens", nothing, noVHost),
		overAMQP("web", "/", "declares", declare("secret"), denied),
		overAMQP("web", "/", "binds", bind("web", "secret"), denied),
		overAMQP("web-trace", "/", "binds", bind("trace", "a.#"), ok),
		overAMQP("web-trace", "/", "publishes", publish("", "trace"), ok),
		sees("webui", "[management policymaker] [{/} {shop}]"), sees("web", "401"),
	}, sends("web", "open", ok, shared...), sends("web", "secret", denied, shared...), sends("web-trace", "open", ok, "AMQP 0-9-1", "MQTT", "STOMP"))
}

func TestInteropSameConfAsRabbitMQ(t *testing.T) {
	t.Parallel()
	ca, service := testca.New(t, "ca"), startService(t, nil)
	d, own := startDirectory(t, ca), ca.Issue(t, "broker")
	conf := strings.NewReplacer("PORT", d.port, "CA", ca.CertFile, "CERT", own.CertFile, "KEY", own.KeyFile, "URL", service.URL).Replace(`
auth_backends.1 = internal
auth_backends.2.authn = ldap
auth_backends.2.authz = internal
auth_backends.3 = rabbit_auth_backend_ldap
auth_backends.10 = cache
auth_cache.cached_backend = http
auth_cache.cache_ttl = 60000
auth_http.user_path = URL/user
auth_http.vhost_path = URL/vhost
auth_http.resource_path = URL/resource
auth_http.topic_path = URL/topic

auth_ldap.servers.1 = localhost
auth_ldap.port = PORT
auth_ldap.timeout = 20000
auth_ldap.use_starttls = true
auth_ldap.ssl_options.verify = verify_peer
auth_ldap.ssl_options.cacertfile = CA
auth_ldap.ssl_options.sni = localhost
auth_ldap.user_dn_pattern = uid=${username},ou=people,dc=example
auth_ldap.other_bind.user_dn = cn=root,dc=example
auth_ldap.other_bind.password = root
auth_ldap.group_lookup_base = ou=groups,dc=example
auth_ldap.queries.vhost_access = '''
{'and', [{'or', [{exists, "ou=${vhost},ou=vhosts,dc=example"}, {in_group, "cn=${vhost},ou=groups,dc=example"}]},
         {'not', {in_group, "cn=blocked,ou=groups,dc=example"}}]}
'''
auth_ldap.queries.resource_access = '''
{for, [{name, <<"missing">>, {'not', {in_group, "cn=missing,ou=groups,dc=example"}}},
       {name, <<"title">>, {equals, {attribute, "${user_dn}", "title"}, "reader-title"}},
       {name, <<"TITLE">>, {equals, {attribute, "${user_dn}", "TITLE"}, "reader-title"}},
       {name, <<"computed">>, {equals, {attribute, "${user_dn}", "l"}, "berlin"}},
       {name, <<"no-attribute">>, {'not', {equals, {attribute, "${user_dn}", "street"}, "x"}}},
       {name, <<"no-entry">>, {'not', {equals, {attribute, "cn=missing,dc=example", "title"}, "x"}}},
       {name, <<"no-group">>, {'not', {'and', [{in_group, "cn=missing,dc=example"}, {constant, true}]}}},
       {permission, read, {constant, true}},
       {resource, queue, {match, {string, "${name}"}, {string, "^(mqtt-|stream-)?${username}|^mqtt-"}}},
       {permission, write, {in_group_nested, "cn=WRITERS,ou=groups,dc=example", "member"}}]}
'''
auth_ldap.queries.topic_access = '''
{match, {string, "${routing_key}"}, {attribute, "${user_dn}", "description"}}
'''
auth_ldap.queries.tags = '''
[{administrator, {in_group, "cn=admins,ou=groups,dc=example"}},
 {monitoring, {in_group, "cn=missing,ou=groups,dc=example"}},
 {management, {'not', {equals, "${username}", "writer"}}}]
'''

anonymous_login_user = writer
anonymous_login_pass = writer
stomp.default_user = reader
stomp.default_pass = reader
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
auth_mechanisms.3 = ANONYMOUS
ssl_cert_login_from = common_name
ssl_options.verify = verify_peer
ssl_options.cacertfile = CA
ssl_options.certfile = CERT
ssl_options.keyfile = KEY
`)
	certified := func(name string, op channelOp, want string) probe {
		config := mutualTLS(t, ca, name)
		return probe{"the certificate of " + name, want, func(n node) string {
			c, err := amqp.DialConfig("amqps://"+n["amqps"], amqp.Config{TLSClientConfig: config, SASL: []amqp.Authentication{&amqp.ExternalAuth{}}})
			return onChannel(c, err, op)
		}}
	}
	compare(t, service, conf, "[].", slices.Concat([]probe{
		logsIn("reader", ok), logsIn("reader:wrong", noLogin), logsIn("reader:", noLogin), logsIn("nobody", noLogin), logsIn("blocked", noVHost),
		overAMQP("reader", "shop", "opens", nothing, ok),
		overAMQP("writer", "shop", "opens", nothing, noVHost),
		overAMQP("admin", "secret", "opens", nothing, noVHost),
		overAMQP("reader", "/", "declares its queue", declare("reader-q"), ok),
		overAMQP("reader", "/", "declares another queue", declare("writer-q"), denied),
		{"negation of a missing group", denied, func(n node) string { // RabbitMQ's channel crashes
			return outcome(declare("missing")(must.Get(must.Get(n.dial("reader", "/"))(t).Channel())(t)), "Exception")
		}},
		overAMQP("reader", "/", "has the attribute", declare("title"), ok),
		overAMQP("writer", "/", "has another attribute", declare("title"), denied),
		overAMQP("reader", "/", "has a computed attribute", declare("computed"), ok),
		overAMQP("reader", "/", "lacks an attribute", declare("no-attribute"), ok),
		differs(overAMQP("reader", "/", "has the attribute in another case", declare("TITLE"), ok), denied),
		differs(overAMQP("reader", "/", "differs from a missing entry", declare("no-entry"), denied), ok),
		differs(overAMQP("reader", "/", "is not in a missing group", declare("no-group"), denied), ok),
		overAMQP("reader", "/", "binds its topic", bind("reader-b", "reader.#"), ok),
		overAMQP("reader", "/", "binds another topic", bind("reader-b", "#"), denied),
		overAMQP("admin", "/", "matches no clause", func(ch *amqp.Channel) error {
			return ch.ExchangeDeclare("x", "direct", true, false, false, false, nil)
		}, denied),
		overAMQP("local:stored", "/", "declares", declare("own"), ok),
		overAMQP("mixed", "/", "has stored permissions", declare("own"), ok),
		overAMQP("mixed", "/", "has no LDAP permissions", declare("mixed"), denied),
		sees("admin", "[administrator management] [{/} {secret} {shop}]"), sees("reader", "[management] [{/} {shop}]"),
		sees("mixed", "[management] [{/}]"), sees("writer", "401"), sees("reader:wrong", "401"),
		{"subscription", ok, func(n node) string { return n.subscribeMQTT("reader", "reader/+") }},
		{"refused subscription", denied, func(n node) string { return n.subscribeMQTT("reader", "writer/+") }},
		certified("writer", publish("amq.topic", "public"), ok),
		certified("reader", publish("amq.topic", "public"), denied),
		certified("local", declare("own"), ok),
	},
		sends("writer", "writer.a", ok, shared...), sends("writer", "admin.a", denied, shared...), sends("writer:wrong", "a", noLogin, shared...),
		sends("reader", "public", denied, shared...),
		sends("", "writer.b", ok, "AMQP 1.0", "MQTT"), sends("", "admin.b", denied, "AMQP 1.0", "MQTT"), sends("", "public", denied, "STOMP"),
		httpProbes(),
	))
}

func TestInteropSameAdvancedConfigAsRabbitMQ(t *testing.T) {
	t.Parallel()
	ca := testca.New(t, "ca")
	d, own, service := startDirectory(t, ca), ca.Issue(t, "broker"), startService(t, mutualTLS(t, ca, "service"))
	url := strings.Replace(service.URL, "127.0.0.1", "localhost", 1)
	advanced := strings.NewReplacer("PORT", d.tlsPort, "CA", ca.CertFile, "CERT", own.CertFile, "KEY", own.KeyFile, "URL", url).Replace(`[
 {rabbit, [{auth_backends, [{rabbit_auth_backend_internal, rabbit_auth_backend_ldap}, rabbit_auth_backend_ldap,
                            {rabbit_auth_backend_http, rabbit_auth_backend_internal}, rabbit_auth_backend_http]},
           {anonymous_login_user, none}, {auth_mechanisms, ['PLAIN', 'ANONYMOUS']}]},
 {rabbitmq_stomp, [{default_user, [{login, "web"}, {passcode, "web"}]}]},
 {rabbitmq_auth_backend_http, [
   {http_method, post}, {user_path, "URL/user"}, {vhost_path, "URL/vhost"}, {resource_path, "URL/resource"}, {topic_path, "URL/topic"},
   {ssl_options, [{verify, verify_peer}, {cacertfile, "CA"}, {certfile, "CERT"}, {keyfile, "KEY"}, {depth, 2}]}]},
 {rabbitmq_auth_backend_ldap, [
   {servers, ["localhost"]}, {port, PORT}, {use_ssl, true},
   {ssl_options, [{verify, verify_peer}, {cacertfile, "CA"}, {versions, ['tlsv1.2', 'tlsv1.3']}]},
   {user_dn_pattern, "${username}@example.com"}, {dn_lookup_attribute, "mail"}, {dn_lookup_base, "dc=example"},
   {dn_lookup_bind, {"cn=root,dc=example", "root"}}, {other_bind, as_user},
   %% Nested groups are searched below dn_lookup_base.
   {vhost_access_query, {'or', [{in_group_nested, "cn=writers,ou=groups,dc=example"}, {equals, "${vhost}", "shop"}]}},
   {resource_access_query, {for, [{permission, configure, {in_group, "cn=admins,ou=groups,dc=example", "member"}},
                                  {permission, write, {constant, true}}, {permission, read, {constant, true}}]}},
   {topic_access_query, {for, [{permission, write, {match, "${routing_key}", "^${username}"}}]}},
   {tag_queries, [{monitoring, {in_group_nested, "cn=blocked,ou=groups,dc=example", "member"}}, {management, {constant, true}}]}]}
].`)
	compare(t, service, "auth_backends.1 = internal\n", advanced, slices.Concat([]probe{
		logsIn("writer", ok), logsIn("last:last, first (x)*", ok), logsIn("writer:wrong", noLogin), logsIn("writer:", noLogin),
		logsIn("wri*:writer", noLogin), logsIn("reader", noVHost), logsIn("local:stored", noLogin), logsIn("mixed:stored", noLogin),
		overAMQP("reader", "shop", "opens", nothing, ok),
		overAMQP("admin", "/", "declares", declare("q"), ok),
		overAMQP("writer", "/", "declares", declare("q"), denied),
		overAMQP("admin", "/", "binds", bind("q", "admin"), denied),
		overAMQP("web-mixed", "/", "has stored permissions", declare("own-secret"), ok),
		overAMQP("web-mixed", "/", "has no HTTP permissions", declare("open"), denied),
		sees("limited", "[management] [{shop}]"), overAMQP("limited", "shop", "opens", nothing, ok),
		sees("reader", "[management] [{shop}]"), sees("web-mixed", "[management] [{/}]"),
	},
		sends("writer", "writer.a", ok, shared[:4]...), sends("writer", "admin.a", denied, shared...),
		sends("", "open", noLogin, "AMQP 1.0", "MQTT"), sends("", "open", ok, "STOMP"), httpProbes(),
	))
}
