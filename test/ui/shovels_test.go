package ui

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/firemq/firemq/test/internal/brokertest"
)

// TestShovelsAndTokenLogin runs shovels.test.js below a path prefix.
func TestShovelsAndTokenLogin(t *testing.T) {
	t.Parallel()
	brokertest.Need(t, "/usr/bin/chromium")
	brokertest.Need(t, "test", "ui", "node_modules", "axe-core")
	key, file := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)), filepath.Join(t.TempDir(), "key.pem")
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	if err == nil {
		err = os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	encode := base64.RawURLEncoding.EncodeToString
	claims := fmt.Appendf(nil, `{"sub":"service","aud":"mq","scope":"mq.tag:monitoring","exp":%d}`, time.Now().Unix()+3600)
	token := encode([]byte(`{"alg":"EdDSA"}`)) + "." + encode(claims)
	token += "." + encode(ed25519.Sign(key, []byte(token)))
	broker := brokertest.Start(t, brokertest.Options{Flags: []string{"--oauth-audience", "mq", "--oauth-keys", file, "--path-prefix", "/mq"}})

	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, "node", "--test", "--test-reporter=tap", "shovels.test.js")
	cmd.Env = append(os.Environ(), "FIREMQ_HTTP_URL="+broker.HTTPURL+"/mq", "TOKEN="+token)
	if out, err := cmd.CombinedOutput(); err != nil || failed.Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
