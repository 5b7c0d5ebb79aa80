package mgmt_test

import (
	"cmp"
	"compress/gzip"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/openapi"
)

func TestGeneratedFiles(t *testing.T) {
	const reference = "../spec/http-api.md"
	page := string(must.Get(os.ReadFile(reference))(t))
	for file, want := range map[string]string{
		"openapi.json": string(must.Get(openapi.Describe(mgmt.Rows()))(t)),
		reference:      must.Get(openapi.FillTables(page, mgmt.Rows()))(t),
	} {
		if *rewrite {
			must.Succeed(t, os.WriteFile(file, []byte(want), 0o644))
		}
		if string(must.Get(os.ReadFile(file))(t)) != want {
			t.Errorf("%s is stale; run go generate ./mgmt", file)
		}
	}
}

func TestEveryFieldHasAType(t *testing.T) {
	served := get[object](start(t).as("", ""), "/openapi.json")
	schemas := objectAt(served, "components", "schemas")
	if served["openapi"] != "3.1.0" || len(schemas) == 0 {
		t.Fatalf("version %v with %d schemas", served["openapi"], len(schemas))
	}
	for name := range schemas {
		must.Get(described().compile("#/components/schemas/" + name))(t)
		for field := range objectAt(schemas, name, "properties") {
			s := objectAt(schemas, name, "properties", field)
			if s["type"] == nil && s["$ref"] == nil && s["anyOf"] == nil {
				t.Errorf("%s.%s has no type", name, field)
			}
		}
	}
}

func TestUndescribedResponsesAreFound(t *testing.T) {
	header := http.Header{"Content-Type": {"application/json"}}
	must.Succeed(t, described().check("GET", "/api/whoami", answer{200, header, `{"name":"a"}`}))
	for _, a := range []answer{
		{200, header, `{"name":1}`}, {200, header, `{"other":"a"}`}, {200, nil, `{}`}, {204, header, ""}, {404, header, `{}`},
	} {
		if described().check("GET", "/api/whoami", a) == nil {
			t.Errorf("%v was accepted", a)
		}
	}
}

// validator compares responses with openapi.json.
type validator struct {
	document object

	mu       sync.Mutex
	compiler *jsonschema.Compiler // guarded by mu; it caches the schemas
}

var described = sync.OnceValue(func() *validator {
	v := &validator{compiler: jsonschema.NewCompiler()}
	err := api.Decode(mgmt.Description, &v.document)
	// Clients must accept new fields, but this broker must send only the described ones.
	for _, schema := range objectAt(v.document, "components", "schemas") {
		if s := schema.(object); s["additionalProperties"] == nil {
			s["additionalProperties"] = false
		}
	}
	err = cmp.Or(err, v.compiler.AddResource("openapi.json", v.document))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return v
})

func (v *validator) compile(pointer string) (*jsonschema.Schema, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	return v.compiler.Compile("openapi.json" + pointer)
}

// check accepts any response outside the API.
func (v *validator) check(method, path string, a answer) error {
	template := mgmt.TemplateOf(path)
	if template == "" {
		return nil
	}
	code := ops.Code(a.header.Get(ops.ErrorHeader))
	if slices.ContainsFunc(ops.Codes, func(c ops.CodeDoc) bool { return c.Code == code }) != (a.status >= 400) {
		return fmt.Errorf("status %d has the code %q", a.status, code)
	}
	if method == "HEAD" || method == "OPTIONS" || a.status >= 400 && a.body == "" {
		return nil
	}
	keys := []string{"paths", template, strings.ToLower(method), "responses", strconv.Itoa(a.status)}
	if a.status >= 400 && objectAt(v.document, keys...) == nil {
		keys[len(keys)-1] = "default"
	}
	if ref, ok := objectAt(v.document, keys...)["$ref"].(string); ok {
		keys = strings.Split(ref, "/")[1:]
	}
	response := objectAt(v.document, keys...)
	media, _, _ := strings.Cut(a.header.Get("Content-Type"), ";")
	switch {
	case response == nil:
		return fmt.Errorf("status %d is not described", a.status)
	case response["content"] == nil && a.body == "":
		return nil
	case objectAt(response, "content", media) == nil:
		return fmt.Errorf("a body of type %q is not described", media)
	case media != "application/json":
		return nil
	}
	return v.checkBody(append(keys, "content", media, "schema"), a)
}

func (v *validator) checkBody(keys []string, a answer) error {
	pointer := "#"
	for _, key := range keys {
		pointer += "/" + esc(strings.ReplaceAll(key, "/", "~1"))
	}
	schema, err := v.compile(pointer)
	var body io.Reader = strings.NewReader(a.body)
	if err == nil && a.header.Get("Content-Encoding") == "gzip" {
		body, err = gzip.NewReader(body)
	}
	if err != nil {
		return err
	}
	value, err := jsonschema.UnmarshalJSON(body)
	if err != nil {
		return err
	}
	return schema.Validate(value)
}

// objectAt returns nil if a key is missing.
func objectAt(o object, keys ...string) object {
	for _, key := range keys {
		o, _ = o[key].(object)
	}
	return o
}
