package rabbitmqadmin

import (
	"net/url"
	"strings"

	"github.com/firemq/firemq/mgmt/api"
)

// listing describes a list or show command.
type listing struct {
	columns string // the default; "" for all
	inline  string // the field that is printed as JSON instead of being split into columns
	// byVHost is false for policies, permissions and parameters. Version 1 lists those of all vhosts,
	// even with --vhost, and the tests of Testcontainers rely on that.
	byVHost bool
}

var listings = map[string]listing{
	"list bindings":          {columns: "source destination routing_key", byVHost: true},
	"list channels":          {columns: "name user"},
	"list connections":       {columns: "name user channels"},
	"list consumers":         {byVHost: true},
	"list exchanges":         {columns: "name type", byVHost: true},
	"list nodes":             {columns: "name type mem_used"},
	"list operator_policies": {inline: "definition"},
	"list parameters":        {inline: "value"},
	"list permissions":       {},
	"list policies":          {inline: "definition"},
	"list queues":            {columns: "name messages", byVHost: true},
	"list user_limits":       {inline: "value"},
	"list users":             {},
	"list vhost_limits":      {inline: "value"},
	"list vhosts":            {columns: "name messages"},
	"show overview":          {columns: "rabbitmq_version cluster_name queue_totals.messages object_totals.queues"},
}

func (s *session) list() error {
	if len(s.words) == 0 {
		return usagef("specify the type of object to %s", s.verb)
	}
	object, columns := s.words[0], s.words[1:]
	l, known := listings[s.verb+" "+object]
	if !known {
		return usagef("cannot %s objects of type %q", s.verb, object)
	}
	_, hasDepth := s.settings["depth"]
	if len(columns) == 0 && !hasDepth && !strings.HasSuffix(s.format(), "json") {
		columns = strings.Fields(l.columns)
	}
	var scope []string
	if l.byVHost && s.settings["vhost"] != "" {
		scope = []string{s.settings["vhost"]}
	}
	query := url.Values{}
	if len(columns) > 0 {
		query.Set("columns", strings.Join(columns, ","))
	}
	if s.settings["sort"] != "" {
		query.Set("sort", s.settings["sort"])
	}
	if s.enabled("sort-reverse") {
		query.Set("sort_reverse", "true")
	}
	path := api.Path(strings.ReplaceAll(object, "_", "-"), scope...)
	response, err := s.request("GET", strings.TrimSuffix(path+"?"+query.Encode(), "?"), nil)
	if err != nil {
		return err
	}
	if s.verb == "show" {
		response = []byte("[" + string(response) + "]")
	}
	return s.display(response, columns, l.inline)
}
