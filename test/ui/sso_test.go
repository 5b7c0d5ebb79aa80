package ui

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestSingleSignOn runs sso.test.js against two brokers: one with a rabbitmq.conf, and one with
// FireMQ's settings, a path prefix, a client secret and a portal.
func TestSingleSignOn(t *testing.T) {
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "oidc-provider")
	port := brokertest.Port(brokertest.FreeAddress(t))
	issuer := "http://localhost:" + port
	own := brokertest.Start(t, brokertest.Options{Flags: []string{
		"--path-prefix", "/mq", "--oauth-ui-passwords", "--oauth-audience", "prod", "--oauth-issuer", issuer,
		"--oauth-ui-client-id", "confidential", "--oauth-ui-client-secret", "secret of the confidential client",
		"--oauth-ui-label", "<i>Corp</i>", "--oauth-ui-authorize-params", "resource=urn:prod",
		"--oauth-scope-claims", "roles", "--oauth-scope-aliases", "ops=prod.tag:monitoring",
		"--oauth-resource-servers", fmt.Sprintf(`[{"audience": "portal", "issuer": %q, "ui_portal_url": "%[1]s/portal"}]`, issuer),
	}})
	conf := filepath.Join(t.TempDir(), "rabbitmq.conf")
	err := os.WriteFile(conf, []byte(`auth_backends.1 = rabbit_auth_backend_oauth2
		auth_oauth2.resource_server_id = mq
		auth_oauth2.additional_scopes_key = roles
		auth_oauth2.scope_aliases.ops = mq.tag:administrator
		management.oauth_enabled = true
		management.login_session_timeout = 60
		management.oauth_client_id = public
		auth_oauth2.issuer = `+issuer), 0o600)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("RABBITMQ_CONFIG_FILE", conf)
	migrated := brokertest.Start(t, brokertest.Options{})

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "sso.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+migrated.HTTPURL, "OWN_HTTP_URL="+own.HTTPURL+"/mq", "PROVIDER_PORT="+port)
	out, err := cmd.CombinedOutput()
	if err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
