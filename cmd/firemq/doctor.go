package main

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/firemq/firemq/internal/adminsock"
	"github.com/firemq/firemq/internal/cluster"
	"github.com/firemq/firemq/internal/points"
	"github.com/firemq/firemq/internal/private"
	"github.com/firemq/firemq/server"
	"github.com/spf13/cobra"
)

// errDamage ends doctor with status 1 when a directory is not whole.
var errDamage = errors.New("the journal or a stream is damaged; restore a backup, or start the broker to continue with what is intact")

func newDoctor(t terminal) *cobra.Command {
	c := &cobra.Command{
		Use:   "doctor",
		Short: "Check the host, or the data directory of a stopped broker",
		Long: `Doctor reports the open-file limit, whether the configured ports are free, and whether a broker is
running. It reads the same flags, environment and configuration file as the broker.

With --data it checks the data directory of a stopped broker instead, without changing it. It
verifies every journal checksum and lists segments, queues, live and dead bytes, and any damage.
The exit status is 1 if data is damaged or missing, if an earlier start recorded a loss in
losses.json, or if the directory needs "firemq repair".

Doctor contacts no bucket, unless you pass --bucket. It then checks that the objects of offloaded
stream segments exist and have the right size. "firemq bucket verify" also downloads them.`,
		Example: `  firemq doctor
  firemq doctor --data /var/lib/firemq`,
		Args: noArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			data := c.Flags().Lookup("data").Value.String()
			if !c.Flags().Changed("data") || data == "" {
				config, err := resolveSettings(t, c.Flags())
				if err != nil {
					return err
				}
				printWarnings(t, config)
				return checkMachine(c.Context(), t, &config.Options)
			}
			online := c.Flag("bucket").Value.String() != ""
			if cluster.IsMember(data) {
				if online {
					fmt.Fprintln(t.err, `note: the bucket of a cluster node is not checked; run "firemq bucket verify"`)
				}
				return checkMember(t, data)
			}
			in, err := server.Diagnose(data)
			if err != nil {
				return err
			}
			if segments, _ := in.Offloaded.Totals(); segments == 0 || !online {
				return reportData(t, data, &in, nil)
			}
			return withHistory(c, t, nil, func(ctx context.Context, b server.BucketOptions, h *points.History) error {
				problems, err := h.VerifyIndex(ctx, in.Offloaded.Listing())
				if err != nil {
					return fmt.Errorf("cannot check the offloaded segments: %w", err)
				}
				return reportData(t, data, &in, &bucketCheck{b.URL, problems})
			})
		},
	}
	addHiddenSettings(c.Flags())
	data := c.Flags().Lookup("data")
	data.Usage, data.DefValue = "data `directory` of a stopped broker to check", ""
	showBucketFlag(c, "`URL` of the bucket in which to check offloaded stream segments")
	return c
}

func checkMachine(ctx context.Context, t terminal, o *server.Options) error {
	fmt.Fprintf(t.out, "FireMQ %s\n\n", server.Version)
	if soft, hard, ok := fileLimit(); ok {
		advice := ""
		if hard < 65536 {
			advice = "; raise the hard limit to 65536 for many connections"
		}
		fmt.Fprintf(t.out, "Open files        soft limit %d, hard limit %d%s\n", soft, hard, advice)
	}
	type listener struct{ name, value string }
	all := []listener{
		{"AMQP 0-9-1", o.AMQP}, {"AMQP over TLS", o.AMQPS}, {"FireMQ protocol", o.Fire},
		{"FireMQ protocol over TLS", o.Fires}, {"HTTP", o.HTTP}, {"HTTPS", o.HTTPS},
		{"Metrics", o.Metrics}, {"Metrics over TLS", o.TLS.Metrics},
	}
	for _, l := range o.ExtraListeners() {
		all = append(all, listener{l.Name, l.Address})
	}
	broker := "no broker is listening on the configured ports"
	for _, l := range all {
		if _, port := splitListener(l.value); port != "" {
			state := portState(l.value)
			fmt.Fprintf(t.out, "Port %-12s %s: %s\n", port, l.name, state)
			if state != "free" {
				broker = "unknown: the AMQP port is off, and no admin socket responds"
			}
		}
	}
	if address := dialAddress(o.AMQP); address != "" {
		broker = runningBroker(address)
	} else if !o.Ephemeral && adminsock.Reachable(ctx, o.Data) {
		broker = "FireMQ is running"
	}
	fmt.Fprintf(t.out, "Broker            %s\n", broker)
	return nil
}

// portState tells whether a listener could have the port now.
func portState(listener string) string {
	l, err := net.Listen("tcp", net.JoinHostPort(splitListener(listener)))
	switch {
	case err == nil:
		l.Close()
		return "free"
	case errors.Is(err, syscall.EADDRINUSE):
		return "in use"
	}
	return "cannot be bound: " + err.Error()
}

// runningBroker greets what listens at an address as an AMQP client does, and tells what answers.
func runningBroker(address string) string {
	const patience = 2 * time.Second
	c, err := net.DialTimeout("tcp", address, patience)
	if err != nil {
		return "no broker is listening on the AMQP port"
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(patience))
	reply := make([]byte, 512)
	n := 0
	if _, err = c.Write([]byte("AMQP\x00\x00\x09\x01")); err == nil {
		n, _ = c.Read(reply)
	}
	switch reply = reply[:n]; {
	case bytes.Contains(reply, []byte("FireMQ")):
		return "FireMQ is running"
	case bytes.Contains(reply, []byte("RabbitMQ")):
		return "RabbitMQ is running"
	case bytes.HasPrefix(reply, []byte("AMQP")), n > 0 && reply[0] == 1:
		return "another AMQP broker is running"
	}
	return "the program on the AMQP port is not a broker"
}

// bucketCheck is the result of looking for the objects of offloaded segments.
type bucketCheck struct {
	url      string
	problems []string
}

// reportOffloaded takes a nil check if doctor is offline.
func reportOffloaded(t terminal, in *server.Diagnosis, check *bucketCheck) error {
	segments, size := in.Offloaded.Totals()
	printOffloaded(t, in.Offloaded.Bucket(), segments, size)
	switch {
	case segments == 0:
	case check == nil:
		fmt.Fprintln(t.out, "NOTE their objects were not checked; add --bucket URL")
	case len(check.problems) == 0:
		fmt.Fprintf(t.out, "Checked the sizes of their objects in %s.\n", check.url)
	default:
		for _, problem := range check.problems {
			fmt.Fprintln(t.out, "DAMAGE", printable(problem))
		}
		return fmt.Errorf("check that %s is the right bucket: %w", check.url, errOffloadedDamage)
	}
	return nil
}

func reportData(t terminal, dir string, in *server.Diagnosis, check *bucketCheck) error {
	stopped := "shut down cleanly"
	if !in.Clean {
		stopped = "not shut down: it crashed or was killed, or this is a restored backup"
	}
	fmt.Fprintf(t.out, "%s: the broker was %s\n\n", filepath.Clean(dir), stopped)
	w := tabwriter.NewWriter(t.out, 0, 0, 2, ' ', tabwriter.AlignRight)
	var size, live int64
	var aside []string
	fmt.Fprintln(w, "segment\tbytes\tused\tlive messages\tlive bytes\tdead bytes\t")
	for _, s := range in.Segments {
		if s.Aside {
			fmt.Fprintf(w, "%s\t%d\tmoved aside\t\t\t\t\n", s.File, s.Bytes)
			aside = append(aside, s.File)
			continue
		}
		if s.Damaged {
			fmt.Fprintf(w, "%s\t%d\tdamaged\t\t\t\t\n", s.File, s.Bytes)
			continue
		}
		fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t\n", s.File, s.Bytes, s.Used, s.Live, s.LiveSize, max(s.Used-s.LiveSize, 0))
		size += s.Bytes
		live += s.LiveSize
	}
	fmt.Fprintf(w, "%d segments\t%d\t\t\t%d\t\t\n", len(in.Segments)-len(aside), size, live)
	w.Flush()
	fmt.Fprintln(t.out)
	messages := 0
	w = tabwriter.NewWriter(t.out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "vhost\tqueue\tmessages\tbytes")
	for _, q := range in.Queues {
		fmt.Fprintf(w, "%s\t%s\t%d\t%d\n", q.VHost, q.Name, q.Messages, q.Bytes)
		messages += q.Messages
	}
	w.Flush()
	fmt.Fprintf(t.out, "%s, %s; %s of %d bytes verified\n", count(len(in.Queues), "queue"), count(messages, "message"), count(int(in.Records), "record"), in.Bytes)
	printTrashed(t, private.Of(&in.Inspection).Trashed())
	offloadedErr := reportOffloaded(t, in, check)
	if in.Torn > 0 {
		fmt.Fprintf(t.out, "%d bytes of an unfinished commit will be truncated; they contain no confirmed messages\n", in.Torn)
	}
	for _, file := range aside {
		fmt.Fprintf(t.out, "NOTE %s was damaged and moved aside at startup. Messages stored only in it are lost. The file is no longer used and can be deleted.\n",
			filepath.Join(dir, "journal", file))
	}
	for _, notice := range in.Notices {
		fmt.Fprintf(t.out, "NOTE at the next start: %s\n", printable(notice))
	}
	if in.Unsaved {
		fmt.Fprintln(t.out, "NOTE definitions.json could not be saved at shutdown; the journal has the changes, and the log has the cause")
	}
	for _, q := range in.Unknown {
		fmt.Fprintf(t.out, "UNKNOWN queue id %d: %s, %d bytes\n", q.ID, count(q.Messages, "message"), q.Bytes)
	}
	lost := false
	for _, l := range in.Losses {
		if !slices.Contains(aside, l.File+".damaged") { // those have a note above
			lost = true
			fmt.Fprintf(t.out, "LOSS found at %s: %s %s\n", l.Time.Format(time.RFC3339), l.File, printable(l.Reason))
		}
	}
	if lost {
		fmt.Fprintf(t.out, "Delete %s to acknowledge these losses, or start the broker and run: firemq ctl acknowledge-losses\n", filepath.Join(dir, "losses.json"))
	}
	if len(in.Damaged) == 0 && !lost && in.Refusal == nil && offloadedErr == nil {
		fmt.Fprintln(t.out, "No damage.")
		return nil
	}
	for _, d := range in.Damaged {
		printDamage(t, d)
	}
	return cmp.Or(in.Refusal, offloadedErr, errDamage)
}
