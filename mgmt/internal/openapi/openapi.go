// Package openapi derives the API's OpenAPI 3.1 description and its reference tables from the rows of
// package ops. Only the tests of mgmt import it. They keep the generated files current, so that a
// broker serves a constant.
package openapi

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

type object = map[string]any

const mediaJSON = "application/json"

// groups has the parameters behind each bit of ops.Spec.Takes.
var groups = []struct {
	bit    ops.Groups
	fields reflect.Type
}{
	{ops.Columns, reflect.TypeFor[ops.ColumnQuery]()},
	{ops.Sorting, reflect.TypeFor[ops.SortQuery]()},
	{ops.Paging, reflect.TypeFor[ops.PageQuery]()},
	{ops.OptIn, reflect.TypeFor[ops.OptInQuery]()},
	{ops.Rates, reflect.TypeFor[ops.RateQuery]()},
	{ops.QueryLogin, reflect.TypeFor[ops.LoginQuery]()},
	{ops.Erasure, reflect.TypeFor[ops.ErasureQuery]()},
}

// pathNames refines the names in paths that are not arbitrary strings.
var pathNames = map[string]object{
	"exchange": {"description": "The default exchange is amq.default."},
	"port":     {"type": "integer"},
	"profile":  {"enum": []string{"profile", "mutex", "block", "heap", "allocs", "goroutine", "threadcreate"}},
	"props":    {"description": "The binding's properties_key"},
	"type":     {"enum": []string{"q", "e"}, "description": "Whether the destination is a queue or an exchange"},
	"unit":     {"enum": []string{"days", "weeks", "months", "years"}},
	"within":   {"type": "integer"},
}

var accessTexts = map[ops.Access]string{
	ops.Administrator:    "`administrator`",
	ops.Monitoring:       "`monitoring`",
	ops.Policymaker:      "`policymaker`",
	ops.VHostPolicymaker: "vhost and `policymaker`",
	ops.VHostReader:      "vhost or `monitoring`",
	ops.VHostUser:        "vhost",
	ops.Member:           "`management`",
	ops.Public:           "public",
}

// generator collects the components that operations refer to.
type generator struct {
	schemas    object
	owners     map[string]reflect.Type // of the names in schemas
	parameters object
}

// Describe returns the description as JSON.
func Describe(rows []ops.Row) ([]byte, error) {
	g := &generator{schemas: object{}, owners: map[string]reflect.Type{}, parameters: object{}}
	paths := map[string]object{}
	for _, row := range rows {
		if paths[row.Path()] == nil {
			paths[row.Path()] = object{}
		}
		paths[row.Path()][strings.ToLower(row.Method())] = g.operation(row)
	}
	text, err := json.MarshalIndent(object{
		"openapi": "3.1.0",
		"info": object{
			"title": "FireMQ management API", "version": "1",
			"description": "RabbitMQ's management API, with FireMQ's additions. Later releases can add fields and error codes. " +
				"The fields of responses are optional, because the parameter columns selects them.",
		},
		"servers":  []object{{"url": "/api"}},
		"security": []object{{"basic": []string{}}, {"bearer": []string{}}},
		"paths":    paths,
		"components": object{
			"schemas": g.schemas, "parameters": g.parameters, "responses": g.failures(),
			"headers": headerComponents(),
			"securitySchemes": object{
				"basic":  object{"type": "http", "scheme": "basic"},
				"bearer": object{"type": "http", "scheme": "bearer"},
			},
		},
	}, "", "\t")
	return append(text, '\n'), err
}

func (g *generator) operation(row ops.Row) object {
	tag, _, _ := strings.Cut(row.Path()[1:], "/")
	o := object{
		"operationId": row.ID, "summary": row.Summary, "tags": []string{tag},
		"description": strings.TrimSpace("Access: " + accessTexts[row.Access] + ". " + row.Details),
		"responses":   g.responses(row),
	}
	if row.Access == ops.Public {
		o["security"] = []object{}
	}
	if list := g.parametersOf(row); list != nil {
		o["parameters"] = list
	}
	if body := bodyOf(row); body != nil {
		o["requestBody"] = object{"required": true, "content": content(cmp.Or(row.Consumes, mediaJSON), g.schema(body, inRequest))}
	}
	return o
}

// bodyOf returns nil for a request without a body.
func bodyOf(row ops.Row) reflect.Type {
	if in, ok := reflect.Zero(row.In).Interface().(interface{ Document() any }); ok {
		return reflect.TypeOf(in.Document())
	}
	if slices.ContainsFunc(ops.Fields(row.In), func(f ops.Field) bool { return f.Place == ops.InBody }) {
		return row.In
	}
	return nil
}

func (g *generator) parametersOf(row ops.Row) (list []object) {
	for part := range strings.SplitSeq(row.Path(), "/") {
		if name := strings.Trim(part, "{}"); name != part {
			schema := object{"type": "string"}
			maps.Copy(schema, pathNames[name])
			g.parameters["path."+name] = object{"name": name, "in": "path", "required": true, "schema": schema}
			list = append(list, ref("parameters", "path."+name))
		}
	}
	for _, f := range ops.Fields(row.In) {
		if f.Place != ops.InBody {
			list = append(list, g.parameter(row.In, f))
		}
	}
	share := func(t reflect.Type) {
		for _, f := range ops.Fields(t) {
			g.parameters[f.Name] = g.parameter(t, f)
			list = append(list, ref("parameters", f.Name))
		}
	}
	for _, group := range groups {
		if row.Takes&group.bit != 0 {
			share(group.fields)
		}
	}
	if row.Destructive {
		share(reflect.TypeFor[ops.LossQuery]())
	}
	return list
}

func (g *generator) parameter(owner reflect.Type, f ops.Field) object {
	return object{"name": f.Name, "in": f.Place, "schema": g.field(owner, f, inRequest)}
}

func (g *generator) responses(row ops.Row) object {
	all := object{"default": ref("responses", "Error")}
	statuses := row.Statuses
	if statuses == nil && row.Out == reflect.TypeFor[ops.None]() {
		statuses = []int{http.StatusNoContent}
	} else if statuses == nil {
		statuses = []int{http.StatusOK}
	}
	for _, status := range statuses {
		response := object{"description": http.StatusText(status)}
		if status == http.StatusOK {
			response["content"] = content(cmp.Or(row.Produces, mediaJSON), g.result(row))
		}
		if row.Out == reflect.TypeFor[api.Transferred]() || row.IsPreview() {
			response["headers"] = headerRefs(ops.CauseHeader, ops.PlainReasonHeader)
		}
		all[strconv.Itoa(status)] = response
	}
	if row.Out == reflect.TypeFor[ops.Health]() {
		all["503"] = ref("responses", "FailedCheck")
	}
	return all
}

func (g *generator) result(row ops.Row) object {
	schema := g.schema(row.Out, inResponse)
	if row.Takes&ops.Paging != 0 && row.Out.Kind() == reflect.Slice {
		return anyOf(schema, g.page(row.Out))
	}
	return schema
}

func (g *generator) failures() object {
	headers := headerRefs(ops.ErrorHeader, ops.CauseHeader, ops.PlainReasonHeader)
	failure := g.schema(reflect.TypeFor[api.Error](), inResponse)
	health := g.schema(reflect.TypeFor[ops.Health](), inResponse)
	return object{
		"Error": object{
			"description": "An error. As in RabbitMQ, a fault in the URL, the method or a header can have no body.",
			"headers":     headers, "content": content(mediaJSON, failure),
		},
		"FailedCheck": object{
			"description": "The check has failed, or could not run.",
			"headers":     headers, "content": content(mediaJSON, anyOf(health, failure)),
		},
	}
}

// headerComponents has no enums, so that a generated client accepts the codes of later releases.
func headerComponents() object {
	text := object{"type": "string"}
	return object{
		ops.ErrorHeader: object{"required": true, "description": codeTable(), "schema": text},
		ops.CauseHeader: object{
			"description": "Identifies the reason of an error, or of a transfer's result.\n\n" + causeTable(),
			"schema":      text,
		},
		ops.PlainReasonHeader: object{
			"description": "The reason for display, percent-encoded, without RabbitMQ's escapes and without options of ctl. " +
				"If the header is absent, display the field reason.",
			"schema": text,
		},
	}
}

func headerRefs(names ...string) object {
	refs := object{}
	for _, name := range names {
		refs[name] = ref("headers", name)
	}
	return refs
}

func content(media string, schema object) object { return object{media: object{"schema": schema}} }

func ref(kind, name string) object { return object{"$ref": "#/components/" + kind + "/" + name} }

func anyOf(schemas ...object) object { return object{"anyOf": schemas} }
