// Package ctl implements the commands that manage a running broker through its HTTP API: "firemq ctl",
// the online part of "firemq cluster", and the command line of "firemq migrate".
package ctl

import (
	"bytes"
	"cmp"
	"context"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/cmd/firemq/internal/cli"
	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/mgmt/api"
)

// ctl is what all verbs share: where the management API is and who asks.
type ctl struct {
	t                      terminal
	url, user, pass, vhost string
	data                   string
	tls                    cli.TLS
	asJSON, dryRun         bool
	maxLost                uint              // applies only if the flag is set; see guarded
	brokerWait             time.Duration     // that a request asks the broker to wait; extends ctlTimeout
	client                 *apiclient.Client // see connect
	base                   *url.URL          // of client's broker
	c                      *cobra.Command    // the verb; set before it runs
}

// ctlTimeout is how long one request may take; an import of many queues is the longest.
const ctlTimeout = 2 * time.Minute

// New returns "firemq ctl".
func New(p Process) *cobra.Command {
	x := newCtl(p)
	root := &cobra.Command{
		Use:   "ctl VERB",
		Short: "Manage a broker through its HTTP API",
		Long: `Ctl manages the queues, exchanges, bindings, users, permissions, policies and definitions of a
running broker.

The owner of the local broker's data directory needs no password. With --url, --user or --pass,
ctl logs in to the HTTP API. That user needs the management, policymaker, monitoring or
administrator tag.

Use --json for machine-readable output.`,
		Example: `  firemq ctl overview
  firemq ctl list queues
  firemq ctl declare-queue orders --arg x-message-ttl=60000
  firemq ctl bind events orders --key 'order.*'
  firemq ctl export definitions.json`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("missing command: see %s --help", c.CommandPath())
		},
	}
	x.addConnectionFlags(root)
	root.PersistentFlags().StringVar(&x.vhost, "vhost", "/", "virtual host")
	root.RegisterFlagCompletionFunc("vhost", func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return x.names(c, api.Path("vhosts")), cobra.ShellCompDirectiveNoFileComp
	})
	root.AddCommand(slices.Concat(x.showVerbs(), x.topologyVerbs(), x.messageVerbs(), x.browseVerbs(), x.transferVerbs(), x.diagnoseVerbs(), x.userVerbs(), x.policyVerbs(), x.shovelVerbs(), x.federationVerbs(), x.brokerVerbs())...)
	root.AddCommand(slices.Concat(x.superStreamVerbs(), x.kafkaVerbs(), x.mqttVerbs(), x.topicPermissionVerbs(), x.limitVerbs())...)
	root.AddCommand(x.backupVerb(), x.bucketVerb(), x.acknowledgeLossesVerb(), x.inventoryVerb())
	return root
}

// addConnectionFlags adds the flags that select the broker, the user and the output format.
func (x *ctl) addConnectionFlags(root *cobra.Command) {
	flags := root.PersistentFlags()
	flags.SortFlags = false
	for _, f := range []struct {
		value              *string
		name, or, env, say string
	}{
		{&x.url, "url", "http://localhost:15672", "FIREMQ_HTTP_URL", "management API URL"},
		{&x.user, "user", "guest", "FIREMQ_USER", "user"},
		{&x.pass, "pass", "guest", "FIREMQ_PASS", "password"},
	} {
		flags.StringVar(f.value, f.name, f.or, f.say+" ["+f.env+"]")
		flags.Lookup(f.name).Annotations = map[string][]string{cli.EnvAnnotation: {f.env}}
	}
	flags.StringVar(&x.data, "data", "", "connect through the admin socket in this data `directory`")
	x.tls.Add(flags)
	flags.BoolVar(&x.asJSON, "json", false, "print JSON instead of a table")
	for _, flag := range []string{"url", "user", "pass"} {
		root.MarkFlagsMutuallyExclusive("data", flag)
	}
}

// verb makes one verb of ctl. use is its name and arguments: [X] may be left out.
func (x *ctl) verb(use, short string, run func(args []string) error) *cobra.Command {
	words := strings.Fields(use)[1:]
	least := len(words) - strings.Count(use, "[")
	return &cobra.Command{
		Use: use, Short: short, Args: argsBetween(least, len(words)), ValidArgsFunction: x.complete(words),
		RunE: func(c *cobra.Command, args []string) error {
			if err := cli.FromEnv(x.t.env, c.Flags()); err != nil {
				return err
			}
			x.c = c
			for i, a := range args {
				if word := strings.Trim(words[i], "[]"); a == "" && !slices.Contains(mayBeEmpty, word) {
					return usagef("%s is empty: see %s --help", word, c.CommandPath())
				}
			}
			return run(args)
		},
	}
}

// mayBeEmpty are the arguments of verbs that "" means something for: the default exchange, and texts.
var mayBeEmpty = []string{"EXCHANGE", "KEY", "PAYLOAD", "PASSWORD", "TAGS", "PATTERN"}

// completeTimeout is how long a shell waits for names.
const completeTimeout = time.Second

// complete completes arguments in a shell: the names of what the broker has where the use says so.
func (x *ctl) complete(words []string) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(words) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var path string
		switch strings.Trim(words[len(args)], "[]") {
		case "FILE":
			return nil, cobra.ShellCompDirectiveDefault
		case "KIND":
			return listNames, cobra.ShellCompDirectiveNoFileComp
		case "QUEUE":
			path = api.Path("queues", x.vhost)
		case "EXCHANGE":
			path = api.Path("exchanges", x.vhost)
		case "USER":
			path = api.Path("users")
		case "VHOST":
			path = api.Path("vhosts")
		case "SHOVEL":
			path = api.Path("shovels", x.vhost)
		case "UPSTREAM":
			path = api.Path(upstreamsPath, x.vhost)
		case "UPSTREAM-SET":
			path = api.Path(upstreamSetsPath, x.vhost)
		case "SUPER-STREAM":
			path = api.Path(superStreamsPath, x.vhost)
		case "GROUP":
			path = api.Path(kafkaGroupsPath, x.vhost)
		case "POLICY":
			path = api.Path("policies", x.vhost)
		}
		if path == "" {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return x.names(c, path), cobra.ShellCompDirectiveNoFileComp
	}
}

// names are those that the API lists at path, for a shell: none if they cannot be had.
func (x *ctl) names(c *cobra.Command, path string) (names []string) {
	if cli.FromEnv(x.t.env, c.Flags()) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), completeTimeout)
	defer cancel()
	c.SetContext(ctx)
	x.c = c
	p, err := x.call("GET", path+"?columns=name", nil)
	var all []struct{ Name string }
	if err != nil || json.Unmarshal(p, &all) != nil {
		return nil
	}
	for _, o := range all {
		if o.Name != "" && printable(o.Name) == o.Name {
			names = append(names, o.Name)
		}
	}
	return names
}

// exchangePath is an exchange in a path.
func exchangePath(name string) string {
	if name == "" {
		return "amq.default"
	}
	return name
}

// call sends one request and gives the answer's body. An error is one line for people.
func (x *ctl) call(method, path string, body any, header ...string) ([]byte, error) {
	p, _, err := x.exchange(method, path, body, header...)
	return p, err
}

// exchange is call with the answer's headers, too.
func (x *ctl) exchange(method, path string, body any, header ...string) ([]byte, http.Header, error) {
	ctx, stop := interruptible(x.c.Context())
	defer stop()
	return x.exchangeContext(ctx, method, path, body, header...)
}

// exchangeContext is exchange for a verb that handles interrupts itself.
func (x *ctl) exchangeContext(ctx context.Context, method, path string, body any, header ...string) ([]byte, http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, ctlTimeout+x.brokerWait)
	defer cancel()
	client, err := x.connect()
	if err != nil {
		return nil, nil, err
	}
	r := apiclient.Request{Method: method, Path: path, Body: body, Header: http.Header{}}
	for i := 0; i+1 < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	p, responseHeader, err := client.Do(ctx, r)
	return p, responseHeader, x.explain(err, path)
}

func decodeResponse(p []byte, v any) error {
	if err := api.Decode(p, v); err != nil {
		return fmt.Errorf("invalid response from the management API: %w", err)
	}
	return nil
}

// send returns a successful response, whose body the caller must close.
func (x *ctl) send(ctx context.Context, method, path string) (*http.Response, error) {
	client, err := x.connect()
	if err != nil {
		return nil, err
	}
	response, err := client.Send(ctx, apiclient.Request{Method: method, Path: path})
	return response, x.explain(err, path)
}

// connect returns the client that the flags select.
func (x *ctl) connect() (*apiclient.Client, error) {
	if x.client != nil {
		return x.client, nil
	}
	httpClient, err := x.tls.HTTPClient()
	if err != nil {
		return nil, err
	}
	c := &apiclient.Client{Data: x.data, User: x.user, Password: x.pass, HTTP: httpClient}
	if x.data != "" {
		x.client, x.base = c, &url.URL{Scheme: "http", Host: "localhost"}
		return c, nil
	}
	address, changed := x.url, x.c.Flags().Changed
	if !slices.ContainsFunc([]string{"url", "user", "pass"}, changed) {
		data, local := x.t.localBroker()
		c.Data, c.Guessed = data, true
		address = cmp.Or(local, address)
	}
	x.base, err = url.Parse(address)
	if err != nil || x.base.Host == "" || x.base.Scheme != "http" && x.base.Scheme != "https" {
		return nil, usagef("invalid --url %s: use http://HOST:15672", x.url)
	}
	c.URL = baseURL(x.base)
	if x.base.User != nil && !changed("user") && !changed("pass") {
		c.User = x.base.User.Username()
		c.Password, _ = x.base.User.Password()
	}
	x.client = c
	return c, nil
}

// baseURL returns u without its credentials, query and final slash.
func baseURL(u *url.URL) string {
	return u.Scheme + "://" + u.Host + strings.TrimSuffix(u.EscapedPath(), "/")
}

// explain adds the fix to an error of the client.
func (x *ctl) explain(err error, path string) error {
	if errors.Is(err, apiclient.ErrInvalidURL) {
		return usagef("--url %s: %s", x.url, err)
	}
	if u, ok := errors.AsType[*apiclient.Unreachable](err); ok && u.Socket {
		return fmt.Errorf("cannot use %s: %s; check that the broker is running and that you own its data directory",
			adminsock.Path(x.client.Data), cli.Cause(u.Err))
	} else if ok {
		return unreached(x.base, u.Err)
	}
	r, ok := errors.AsType[*apiclient.Refusal](err)
	if !ok {
		return err
	}
	pass := x.client.Password
	if r.WrongPassword() && strings.HasPrefix(pass, "ey") && strings.Count(pass, ".") == 2 {
		return &refusal{r.Status, "the access token is expired or invalid: set --pass to a new token; the broker's log has the reason"}
	}
	return refused(r, path)
}

// unreached is a request without an answer: why, and what to do.
func unreached(base *url.URL, err error) error {
	to := "check that the broker is running and that --url is correct"
	var authority x509.UnknownAuthorityError
	switch text := err.Error(); {
	case errors.Is(err, http.ErrSchemeMismatch):
		to = "the server does not use TLS: use http:// instead of https://"
	case cli.CertificateRefused(err):
		to = cli.CertificateHint
	case base.Scheme == "https" && cli.WasDisconnected(err): // a reset can overtake the TLS alert
		to = "check --url and the broker's log; the port may require --cert-file"
	case errors.As(err, &authority):
		to = "set --ca-file or SSL_CERT_FILE to the CA certificate that signed the server's certificate"
	case strings.Contains(text, "malformed HTTP response"):
		to = "this is not the management port (default 15672), or it requires https://"
	case errors.Is(err, context.DeadlineExceeded):
		to = "the broker may be overloaded or blocked by a firewall"
	}
	return fmt.Errorf("%s cannot be reached: %w; %s", base.Redacted(), err, to)
}

// refusal is what the API says when it does not do what was asked.
type refusal struct {
	status int
	text   string
}

func (r *refusal) Error() string { return r.text }

const wrongPassword = "wrong user or password: set --user and --pass, or use --data as the owner of the data directory"

// refused is an answer to a request of path that is no success.
func refused(r *apiclient.Refusal, path string) error {
	status := r.Status
	text := cmp.Or(missingObject(r.Reason), strings.Join(strings.Fields(r.Error()), " "))
	switch {
	case r.WrongPassword():
		text = wrongPassword
	case text == "Not management user":
		text = "the user needs the tag management, policymaker, monitoring or administrator, and must not have kafka-only"
	case text == "Not monitor user":
		text = "the user needs the tag monitoring or administrator"
	case text == "Not administrator user":
		text = "the user needs the tag administrator"
	case text == "vhost_not_found", text == "vhost_or_user_not_found", text == "queue_not_found", text == "exchange_not_found",
		status == http.StatusNotFound && (r.Code == "Object Not Found" || r.Reason == nil):
		text = absent(path, text)
	case strings.Contains(text, "not_integer") && strings.Contains(path, "/messages"):
		text = "this broker accepts only ages in whole seconds: round the age, or upgrade the broker"
	case strings.HasPrefix(text, "allow_drops is not known"), strings.HasPrefix(text, "selection is not known"):
		text = "this broker does not support --allow-drops and --selection: upgrade it"
	case strings.HasPrefix(text, "source_queue is not known"), strings.HasPrefix(text, "reason is not known"):
		text = errNoCauses.Error()
	case status == http.StatusTooManyRequests:
		text += ": wait a second, then retry with the correct --user and --pass"
	}
	return &refusal{status, text}
}

// missingObject translates a reason such as ["no_such_user", NAME], and returns "" for any other.
func missingObject(reason any) string {
	term, _ := reason.([]any)
	if len(term) != 2 {
		return ""
	}
	kind, found := strings.CutPrefix(fmt.Sprint(term[0]), "no_such_")
	if !found {
		return ""
	}
	return fmt.Sprintf("%s %s not found: see firemq ctl list %ss", kind, printable(fmt.Sprint(term[1])), kind)
}

// absent says what is not there, by the path of the request and the API's reason: "firemq ctl list" shows what is.
func absent(path, reason string) string {
	path, _, _ = strings.Cut(strings.TrimPrefix(path, api.Path("")), "?")
	parts := strings.Split(strings.TrimPrefix("/"+path, api.PreviewPrefix), "/")[1:]
	for i := range parts {
		if p, err := url.PathUnescape(parts[i]); err == nil {
			parts[i] = printable(p)
		}
	}
	kind, names := parts[0], parts[1:]
	what := strings.TrimSuffix(kind, "s")
	if kind == "policies" {
		what = "policy"
	}
	switch {
	case len(names) == 0:
	case (kind == "stream" || kind == "kafka") && len(names) > 1:
		return fmt.Sprintf("vhost %s not found: see firemq ctl list vhosts", names[1])
	case kind == "refused-messages":
		return fmt.Sprintf("no link is blocked by the message %s: see firemq ctl diagnose", names[0])
	case kind == "shovels" && len(names) > 2:
		return fmt.Sprintf("shovel %s not found in vhost %s: see firemq ctl list shovels", names[2], names[1])
	case kind == "parameters" && len(names) > 2 && linkNouns[names[0]] != "" && reason != "vhost_not_found":
		return fmt.Sprintf("%s %s not found in vhost %s: see firemq ctl list %[1]ss", linkNouns[names[0]], names[2], names[1])
	case kind == "parameters" && len(names) > 1:
		return fmt.Sprintf("vhost %s not found: see firemq ctl list vhosts", names[1])
	case kind == "mqtt" && len(names) > 2 && names[0] == "sessions":
		return fmt.Sprintf("MQTT session %s not found in vhost %s: see firemq ctl list mqtt-sessions", names[2], names[1])
	case kind == "mqtt" && len(names) > 1:
		return fmt.Sprintf("vhost %s not found: see firemq ctl list vhosts", names[1])
	case (kind == "permissions" || kind == "topic-permissions") && len(names) > 1:
		return fmt.Sprintf("user %s, vhost %s or their permissions not found: see firemq ctl list %s", names[1], names[0], kind)
	case kind == "user-limits":
		return fmt.Sprintf("user %s not found: see firemq ctl list users", names[0])
	case kind == "users" || kind == "connections":
		return fmt.Sprintf("%s %s not found: see firemq ctl list %s", what, names[0], kind)
	case kind == "vhosts" || kind == "vhost-limits" || len(names) == 1 || reason == "vhost_not_found":
		return fmt.Sprintf("vhost %s not found: see firemq ctl list vhosts", names[0])
	case kind == "queues" || kind == "exchanges" || kind == "policies":
		return fmt.Sprintf("%s %s not found in vhost %s: see firemq ctl list %s", what, names[1], names[0], kind)
	}
	return "object not found"
}

// loaded tells of an import, with a line for each thing that was skipped.
func (x *ctl) loaded(warnings, notes []string) error {
	const said = "definitions loaded"
	if x.asJSON {
		p, err := json.Marshal(struct {
			Result   string   `json:"result"`
			Warnings []string `json:"warnings,omitempty"`
			Notes    []string `json:"notes,omitempty"`
		}{said, warnings, notes})
		if err != nil {
			return err
		}
		return x.raw(p)
	}
	for _, w := range warnings {
		if _, err := fmt.Fprintln(x.t.out, "warning:", printable(w)); err != nil {
			return err
		}
	}
	for _, n := range notes {
		if _, err := fmt.Fprintln(x.t.out, "note:", printable(n)); err != nil {
			return err
		}
	}
	return x.say(said)
}

// change sends a request whose success has nothing to tell but said.
func (x *ctl) change(method, path string, body any, said string, args ...any) error {
	if _, err := x.call(method, path, body); err != nil {
		return err
	}
	return x.say(said, args...)
}

func (x *ctl) say(format string, args ...any) error {
	if x.asJSON {
		p, err := json.Marshal(map[string]string{"result": fmt.Sprintf(format, args...)})
		if err != nil {
			return err
		}
		return x.raw(p)
	}
	_, err := fmt.Fprintf(x.t.out, format+"\n", args...)
	return err
}

func (x *ctl) printJSON(v any) error { return json.NewEncoder(x.t.out).Encode(v) }

// raw prints JSON as it came.
func (x *ctl) raw(p []byte) error {
	_, err := fmt.Fprintf(x.t.out, "%s\n", bytes.TrimSpace(p))
	return err
}

func (x *ctl) brokerVerbs() []*cobra.Command {
	var description, queueType, reason string
	addVHost := x.verb("add-vhost NAME", "Create a vhost and grant the calling user full permissions in it", func(a []string) error {
		body := map[string]any{"description": description}
		if queueType != "" {
			body["default_queue_type"] = queueType
		}
		return x.change("PUT", api.Path("vhosts", a[0]), body, "vhost %s added", printable(a[0]))
	})
	addVHost.Flags().StringVar(&description, "description", "", "description of the vhost")
	addVHost.Flags().StringVar(&queueType, "default-queue-type", "", "type of queues declared without x-queue-type: classic, quorum or stream")
	deleteVHost := x.verb("delete-vhost VHOST", "Delete a vhost and all its queues, exchanges and messages", func(a []string) error {
		return x.destroy("DELETE", api.Path("vhosts", a[0]), nil, "vhost %s deleted", printable(a[0]))
	})
	// trace writes the other settings of the vhost again, because a PUT replaces them.
	trace := func(on bool, said string) error {
		p, err := x.call("GET", api.Path("vhosts", x.vhost), nil)
		if err != nil {
			return err
		}
		var v api.VHost
		if err := json.Unmarshal(p, &v); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		return x.change("PUT", api.Path("vhosts", x.vhost), map[string]any{
			"description": v.Description, "tags": v.Tags, "default_queue_type": v.DefaultQueueType, "tracing": on,
		}, said, printable(x.vhost))
	}
	traceOn := x.verb("trace-on", "Enable firehose tracing to amq.rabbitmq.trace for a vhost", func([]string) error {
		return trace(true, "vhost %s is traced")
	})
	traceOff := x.verb("trace-off", "Disable firehose tracing for a vhost", func([]string) error {
		return trace(false, "vhost %s is not traced")
	})
	// definitions are those of the broker, or of one vhost if --vhost is given.
	definitions := func() string {
		if x.c.Flags().Changed("vhost") {
			return api.Path("definitions", x.vhost)
		}
		return api.Path("definitions")
	}
	export := x.verb("export [FILE]", "Export the definitions of the broker, or of --vhost, to a file or standard output", func(a []string) error {
		p, err := x.call("GET", definitions(), nil)
		if err != nil {
			return err
		}
		var b bytes.Buffer
		if err := json.Indent(&b, p, "", "  "); err != nil {
			return fmt.Errorf("invalid response from the management API: %w", err)
		}
		b.WriteByte('\n')
		if len(a) == 0 || a[0] == "-" {
			_, err := x.t.out.Write(b.Bytes())
			return err
		}
		if err := os.WriteFile(a[0], b.Bytes(), 0o600); err != nil { // it holds password hashes
			if e, ok := errors.AsType[*fs.PathError](err); ok {
				err = fmt.Errorf("%s cannot be written: %w", a[0], e.Err)
			}
			return err
		}
		return x.say("definitions written to %s", a[0])
	})
	load := x.importVerb(definitions)
	closeConnection := x.verb("close-connection CONNECTION", "Close a connection by name", func(a []string) error {
		header := []string{}
		if reason != "" {
			header = []string{"X-Reason", reason}
		}
		if _, err := x.call("DELETE", api.Path("connections", a[0]), nil, header...); err != nil {
			return err
		}
		return x.say("connection %s closed", printable(a[0]))
	})
	closeConnection.Flags().StringVar(&reason, "reason", "", "reason to send to the client")
	return []*cobra.Command{addVHost, x.destructive(deleteVHost), traceOn, traceOff, export, load, closeConnection}
}
