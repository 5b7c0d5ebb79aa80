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
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

// ctl is what all verbs share: where the management API is and who asks.
type ctl struct {
	t                      terminal
	url, user, pass, vhost string
	data                   string
	tls                    cli.TLS
	asJSON, dryRun         bool
	permanent              bool              // see erasing
	undo                   *api.Undo         // of the verb's requests so far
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
		Args: refuseUnknownVerb,
		RunE: func(c *cobra.Command, _ []string) error {
			return usagef("missing command: see %s --help", c.CommandPath())
		},
	}
	x.addConnectionFlags(root)
	root.PersistentFlags().StringVar(&x.vhost, "vhost", "/", "virtual host")
	root.RegisterFlagCompletionFunc("vhost", func(c *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		return x.names(c, ops.ListVHosts.At()), cobra.ShellCompDirectiveNoFileComp
	})
	root.AddCommand(slices.Concat(x.showVerbs(), x.topologyVerbs(), x.messageVerbs(), x.browseVerbs(), x.transferVerbs(), x.diagnoseVerbs(), x.userVerbs(), x.policyVerbs(), x.shovelVerbs(), x.federationVerbs(), x.brokerVerbs())...)
	root.AddCommand(slices.Concat(x.bulkVerbs(), x.topicVerbs(), x.superStreamVerbs(), x.kafkaVerbs(), x.mqttVerbs(), x.topicPermissionVerbs(), x.limitVerbs())...)
	root.AddCommand(x.backupVerb(), x.bucketVerb(), x.acknowledgeLossesVerb(), x.inventoryVerb(), x.trashVerb(), x.usageVerb())
	groupBySubject(root)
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
			defer x.printUndo() // also after a partial success
			return run(args)
		},
	}
}

// mayBeEmpty are the arguments of verbs that "" means something for: the default exchange, and texts.
var mayBeEmpty = []string{"EXCHANGE", "KEY", "PAYLOAD", "PASSWORD", "TAGS", "PATTERN"}

// completeTimeout is how long a shell waits for names.
const completeTimeout = time.Second

// completedFrom has the list with the names for an argument.
var completedFrom = map[string]string{
	"QUEUE": "queues", "EXCHANGE": "exchanges", "USER": "users", "VHOST": "vhosts", "SHOVEL": "shovels",
	"UPSTREAM": "upstreams", "UPSTREAM-SET": "upstream-sets", "SUPER-STREAM": "super-streams",
	"TOPIC": "topics", "GROUP": "kafka-groups", "POLICY": "policies", "OPERATOR-POLICY": "operator-policies",
}

// complete completes arguments in a shell: the names of what the broker has where the use says so.
func (x *ctl) complete(words []string) cobra.CompletionFunc {
	return func(c *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) >= len(words) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		word := strings.Trim(words[len(args)], "[]")
		switch {
		case word == "FILE":
			return nil, cobra.ShellCompDirectiveDefault
		case word == "KIND":
			return listNames, cobra.ShellCompDirectiveNoFileComp
		case completedFrom[word] == "":
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return x.names(c, lists[completedFrom[word]].call(x.vhost, false)), cobra.ShellCompDirectiveNoFileComp
	}
}

// names are those that the API lists, for a shell: none if they cannot be had.
func (x *ctl) names(c *cobra.Command, list ops.Call) (names []string) {
	if cli.FromEnv(x.t.env, c.Flags()) != nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), completeTimeout)
	defer cancel()
	c.SetContext(ctx)
	x.c = c
	p, err := x.call(list.Columns("name"))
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
func (x *ctl) call(call ops.Call) ([]byte, error) {
	p, _, err := x.exchange(call)
	return p, err
}

// exchange is call with the answer's headers, too.
func (x *ctl) exchange(call ops.Call) ([]byte, http.Header, error) {
	ctx, stop := interruptible(x.c.Context())
	defer stop()
	return x.exchangeContext(ctx, call)
}

// exchangeContext is exchange for a verb that handles interrupts itself.
func (x *ctl) exchangeContext(ctx context.Context, call ops.Call) ([]byte, http.Header, error) {
	ctx, cancel := context.WithTimeout(ctx, ctlTimeout+x.brokerWait)
	defer cancel()
	client, err := x.connect()
	if err != nil {
		return nil, nil, err
	}
	if x.permanent {
		call.Common.Permanent = ops.Set(true)
	}
	p, responseHeader, err := client.Call(ctx, call)
	x.noteUndo(responseHeader)
	return p, responseHeader, x.explain(err, call)
}

func (x *ctl) api() apiclient.API { return x.call }

// send returns a successful response, whose body the caller must close.
func (x *ctl) send(ctx context.Context, call ops.Call) (*http.Response, error) {
	client, err := x.connect()
	if err != nil {
		return nil, err
	}
	response, err := client.Send(ctx, apiclient.NewRequest(call))
	return response, x.explain(err, call)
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
	if !changed("url") {
		c.AMQPPort = x.t.localAMQPPort()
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

// briefError prints only the cause of a network error, which callers can still inspect.
type briefError struct{ error }

func (e briefError) Error() string { return cli.Cause(e.error) }
func (e briefError) Unwrap() error { return e.error }

// explain adds the fix to an error of the client.
func (x *ctl) explain(err error, call ops.Call) error {
	if errors.Is(err, apiclient.ErrInvalidURL) {
		return usagef("--url %s: %s", x.url, err)
	}
	if u, ok := errors.AsType[*apiclient.Unreachable](err); ok && u.Socket {
		return fmt.Errorf("cannot use %s: %w; check that the broker is running and that you own its data directory",
			adminsock.Path(x.client.Data), briefError{u.Err})
	} else if ok {
		return unreached(x.base, u.Err)
	}
	r, ok := errors.AsType[*apiclient.Refusal](err)
	if !ok {
		return err
	}
	r.Text = refused(r, call)
	pass := x.client.Password
	if r.WrongPassword() && strings.HasPrefix(pass, "ey") && strings.Count(pass, ".") == 2 {
		r.Text = "the access token is expired or invalid: set --pass to a new token; the broker's log has the reason"
	}
	return r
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

const wrongPassword = "wrong user or password: set --user and --pass, or use --data as the owner of the data directory"

// refused returns the text for a refusal. It reads the reason where causes share a code, and for
// the features that older brokers lack.
func refused(r *apiclient.Refusal, call ops.Call) string {
	text := strings.Join(strings.Fields(r.Error()), " ")
	switch {
	case r.WrongPassword():
		text = wrongPassword
	case text == "Not management user":
		text = "the user needs the tag management, policymaker, monitoring or administrator, and must not have kafka-only"
	case text == "Not monitor user":
		text = "the user needs the tag monitoring or administrator"
	case text == "Not administrator user":
		text = "the user needs the tag administrator"
	case r.Unexplained():
		text = notFound(r, call)
	case strings.Contains(text, "not_integer") && strings.Contains(call.Spec().Route, "/messages"):
		text = "this broker accepts only ages in whole seconds: round the age, or upgrade the broker"
	case strings.HasPrefix(text, "allow_drops is not known"), strings.HasPrefix(text, "selection is not known"):
		text = "this broker does not support --allow-drops and --selection: upgrade it"
	case strings.HasPrefix(text, "source_queue is not known"), strings.HasPrefix(text, "reason is not known"):
		text = errNoCauses.Error()
	case r.Status == http.StatusTooManyRequests:
		text += ": wait a second, then retry with the correct --user and --pass"
	}
	return text
}

// missingKinds has, for each code, the noun, the route's variable with the name, and the list.
var missingKinds = map[ops.Code]struct{ noun, variable, list string }{
	ops.VHostNotFound:           {"vhost", "vhost", "vhosts"},
	ops.UserNotFound:            {"user", "user", "users"},
	ops.PermissionNotFound:      {"permissions of user", "user", "permissions"},
	ops.TopicPermissionNotFound: {"topic permissions of user", "user", "topic-permissions"},
	ops.ConnectionNotFound:      {"connection", "connection", "connections"},
	ops.QueueNotFound:           {"queue", "queue", "queues"},
	ops.StreamNotFound:          {"stream", "queue", "streams"},
	ops.SuperStreamNotFound:     {"super stream", "name", "super-streams"},
	ops.TopicNotFound:           {"topic", "name", "topics"},
	ops.ExchangeNotFound:        {"exchange", "exchange", "exchanges"},
	ops.PolicyNotFound:          {"policy", "name", "policies"},
	ops.ShovelNotFound:          {"shovel", "name", "shovels"},
	ops.FederationLinkNotFound:  {"federation link", "id", "federation-links"},
	ops.SessionNotFound:         {"MQTT session", "client_id", "mqtt-sessions"},
}

// notFound names the object that a code reports as missing.
func notFound(r *apiclient.Refusal, call ops.Call) string {
	kind := missingKinds[r.Code]
	component, _ := call.Name("component")
	switch {
	case r.Code == ops.PathNotFound:
		return "this broker does not support the operation: check --url, or upgrade the broker"
	case r.Code == ops.PolicyNotFound && call.Spec().ID == ops.DeleteOperatorPolicy.ID:
		kind.noun, kind.list = "operator policy", "operator-policies"
	case r.Code == ops.ParameterNotFound && linkNouns[component] != "":
		kind.noun, kind.variable, kind.list = linkNouns[component], "name", linkNouns[component]+"s"
	}
	name, inPath := call.Name(kind.variable)
	if !inPath {
		_, name = r.NamedInReason()
	}
	if kind.noun == "" || !inPath && name == "" {
		return "object not found"
	}
	where := ""
	if vhost, ok := call.Name("vhost"); ok && inPath && r.Code != ops.VHostNotFound && r.Code != ops.UserNotFound {
		where = " in vhost " + vhost
	}
	return printable(fmt.Sprintf("%s %s not found%s: see firemq ctl list %s", kind.noun, name, where, kind.list))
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
func (x *ctl) change(call ops.Call, said string, args ...any) error {
	return x.report(x.api().Do(call), said, args...)
}

// report prints the result of a change, unless it has failed.
func (x *ctl) report(err error, said string, args ...any) error {
	if err != nil {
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
		var settings apiclient.VHostSettings
		if x.c.Flags().Changed("description") {
			settings.Description = &description
		}
		if queueType != "" {
			settings.DefaultQueueType = &queueType
		}
		err := x.api().AddVHost(a[0], settings)
		switch {
		case !errors.Is(err, apiclient.ErrExists):
			return x.report(err, "vhost %s added", printable(a[0]))
		case settings == apiclient.VHostSettings{}:
			return x.say("vhost %s already exists", printable(a[0]))
		}
		return x.report(x.api().ChangeVHost(a[0], settings), "vhost %s updated", printable(a[0]))
	})
	addVHost.Long = addVHost.Short + ".\n\nIf the vhost exists, only the settings that you pass are changed."
	addVHost.Flags().StringVar(&description, "description", "", "description of the vhost")
	addVHost.Flags().StringVar(&queueType, "default-queue-type", "", "type of queues declared without x-queue-type: classic, quorum or stream")
	deleteVHost := x.verb("delete-vhost VHOST", "Delete a vhost and all its queues, exchanges and messages", func(a []string) error {
		return x.destroy(ops.DeleteVHost.At(a[0]), "vhost %s deleted", printable(a[0]))
	})
	x.erasing(deleteVHost)
	trace := func(on bool, said string) error {
		return x.report(x.api().ChangeVHost(x.vhost, apiclient.VHostSettings{Tracing: &on}), said, printable(x.vhost))
	}
	traceOn := x.verb("trace-on", "Enable firehose tracing to amq.rabbitmq.trace for a vhost", func([]string) error {
		return trace(true, "vhost %s is traced")
	})
	traceOff := x.verb("trace-off", "Disable firehose tracing for a vhost", func([]string) error {
		return trace(false, "vhost %s is not traced")
	})
	export := x.verb("export [FILE]", "Export the definitions of the broker, or of --vhost, to a file or standard output", func(a []string) error {
		call := ops.ExportDefinitions.At()
		if x.c.Flags().Changed("vhost") {
			call = ops.ExportVHostDefinitions.At(x.vhost)
		}
		p, err := x.call(call)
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
	load := x.importVerb()
	var allowDrops bool
	closeConnection := x.verb("close-connection CONNECTION", "Close a connection by name", func(a []string) error {
		in := ops.CloseReason{Reason: reason}
		if x.c.Flags().Changed("allow-drops") { // the broker has the default
			in.AllowDrops = ops.Set(allowDrops)
		}
		// The requeue follows the response, so the loss is a prediction.
		return x.destroyAs("up to %s may be %s\n", ops.CloseConnection.With(in, a[0]), "connection %s closed", printable(a[0]))
	})
	closeConnection.Flags().StringVar(&reason, "reason", "", "reason to send to the client")
	closeConnection.Flags().BoolVar(&allowDrops, "allow-drops", false, "close although queues drop requeued messages, which is the broker's default; =false refuses such a close")
	return []*cobra.Command{addVHost, x.destructive(deleteVHost), traceOn, traceOff, export, load, x.destructive(closeConnection)}
}
