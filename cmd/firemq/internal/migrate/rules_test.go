package migrate

import (
	"testing"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/mgmt/api"
)

func TestUserDifferences(t *testing.T) {
	user := func(fields string) rule {
		return ruleOf("users", must.Get(api.Document([]byte("{"+fields+"}")))(t))
	}
	for _, c := range []struct{ source, destination, want string }{
		{`"tags": "monitoring,management", "limits": []`, `"tags": ["management", "monitoring"], "limits": {}`, ""},
		{`"tags": ["administrator"]`, `"tags": []`, `tags (source: ["administrator"], destination: none)`},
		{`"password_hash": "a"`, `"password_hash": "b"`, "password hash"},
		{`"firemq_scram": {"hash_id": "a"}`, `"firemq_scram": {"hash_id": "b"}`, "SCRAM credentials"},
		{``, `"firemq_scram": {"hash_id": "b"}`, ""},
	} {
		if got := user(c.source).differencesFrom(user(c.destination)); got != c.want {
			t.Errorf("{%s} and {%s}: got %q, want %q", c.source, c.destination, got, c.want)
		}
	}
}
