package queuekey

import (
	"encoding/json"
	"testing"
)

func TestSchemas(t *testing.T) {
	for _, c := range []struct {
		schema    Schema
		key, want string
	}{
		{ArgumentsSchema(), "x-message-ttl", `{"description":"Messages expire after this time, in ms. Queue types: classic, quorum.",` +
			`"format":"int64","maximum":315360000000,"minimum":0,"type":"integer"}`},
		{DefinitionSchema(true), "message-ttl", `{"description":"Messages expire after this time, in ms. ` +
			`If the queue also has the argument, the lower value applies.","format":"int64","minimum":0,"type":"integer"}`},
		{DefinitionSchema(false), "queue-mode", `{"description":"Has no effect, because ` + autoPaging + `.","enum":["default","lazy"],"type":"string"}`},
		{DefinitionSchema(true), "queue-mode", "null"},
		{DefinitionSchema(false), "max-priority", "null"},
		{ArgumentsSchema(), "x-alternate-exchange", "null"},
	} {
		got, err := json.Marshal(c.schema["properties"].(Schema)[c.key])
		if err != nil || string(got) != c.want {
			t.Errorf("%s: got %s, %v; want %s", c.key, got, err, c.want)
		}
	}
}
