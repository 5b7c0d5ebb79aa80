package ctl

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/firemq/firemq/internal/apiclient"
	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
)

func (x *ctl) mqttVerbs() []*cobra.Command {
	session := x.verb("mqtt-session CLIENT-ID", "Show an MQTT client's subscriptions, will and session expiry", func(a []string) error {
		return x.mqttSession(a[0])
	})
	remove := x.verb("delete-retained FILTER", "Delete the retained MQTT messages of a topic or topic filter", func(a []string) error {
		return x.deleteRetained(a[0])
	})
	remove.Example = "  firemq ctl delete-retained home/kitchen/temperature\n  firemq ctl delete-retained 'home/#'"
	return []*cobra.Command{session, x.retainedVerb(), x.destructive(remove)}
}

// fetch sends a request and decodes its response into v. With --json it prints the response instead,
// and returns false.
func (x *ctl) fetch(call ops.Call, v any) (decoded bool, err error) {
	p, err := x.call(call)
	if err != nil {
		return false, err
	}
	if x.asJSON {
		return false, x.raw(p)
	}
	if err := json.Unmarshal(p, v); err != nil {
		return false, fmt.Errorf("invalid response from the management API: %w", err)
	}
	return true, nil
}

func (x *ctl) mqttSession(clientID string) error {
	var s api.MQTTSessionDetail
	decoded, err := x.fetch(ops.GetMQTTSession.At(x.vhost, clientID), &s)
	if !decoded {
		return err
	}
	state := "offline since " + localTime(s.DisconnectedAt)
	if s.Connection != "" {
		state = fmt.Sprintf("connected with %s, %s, prefetch %d", s.Protocol, s.Connection, s.Prefetch)
	}
	queue := "none"
	if s.Queue != "" {
		queue = s.Queue + ", " + count(s.Messages, "message")
	}
	w := tabwriter.NewWriter(x.t.out, 0, 0, 2, ' ', 0)
	for _, line := range [][2]string{
		{"Client ID", s.ClientID}, {"User", s.User}, {"State", state}, {"Expires", sessionExpiry(&s.MQTTSession)},
		{"Queue", queue}, {"Will", describeWill(s.Will)}, {"Subscriptions", strconv.Itoa(s.SubscriptionCount)},
	} {
		fmt.Fprintf(w, "%s\t%s\n", line[0], printable(line[1]))
	}
	if len(s.Subscriptions) > 0 {
		fmt.Fprint(w, "\nFILTER\tQOS\tNO-LOCAL\tRETAIN-AS-PUBLISHED\tQUEUE\n")
	}
	for _, sub := range s.Subscriptions {
		fmt.Fprintf(w, "%s\t%d\t%t\t%t\t%s\n", printable(sub.Filter), sub.QoS, sub.NoLocal, sub.RetainAsPublished, printable(sub.Queue))
	}
	if more := s.SubscriptionCount - len(s.Subscriptions); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
	return w.Flush()
}

func localTime(unixMilli int64) string { return time.UnixMilli(unixMilli).Format(time.RFC3339) }

func sessionExpiry(s *api.MQTTSession) string {
	switch {
	case s.ExpiresAt != 0:
		return localTime(s.ExpiresAt)
	case s.ExpiryInterval == 0:
		return "on disconnect"
	case s.ExpiryInterval == math.MaxUint32:
		return "never"
	}
	return fmt.Sprint(time.Duration(s.ExpiryInterval)*time.Second, " after a disconnect")
}

func describeWill(w *api.MQTTWill) string {
	if w == nil {
		return "none"
	}
	text := fmt.Sprintf("%s, %s, QoS %d", w.Topic, count(w.PayloadBytes, "byte"), w.QoS)
	if w.Retain {
		text += ", retained"
	}
	if w.Delay > 0 {
		text += fmt.Sprint(", delayed by ", time.Duration(w.Delay)*time.Second)
	}
	return text
}

var retainedMessageColumns = []column{
	{"TOPIC", "topic", always}, {"BYTES", "payload_bytes", always}, {"QOS", "qos", always}, {"PUBLISHER", "client_id", always},
	{"ENCODING", "payload_encoding", always}, {"PAYLOAD", "payload", always},
}

func (x *ctl) retainedVerb() *cobra.Command {
	var page, size, truncate int
	var largest bool
	c := x.verb("retained [FILTER]", "List the retained MQTT messages that match a topic filter, or all", func(a []string) error {
		call := ops.ListRetained.With(ops.RetainedQuery{TopicFilter: cmp.Or(a...), Truncate: &truncate}, x.vhost)
		call.Common.PageQuery = ops.PageQuery{Page: ops.Set(page), PageSize: ops.Set(size)}
		if largest {
			call.Common.SortQuery = largestFirst("payload_bytes")
		}
		var response struct {
			Items json.RawMessage `json:"items"`
			Count int             `json:"filtered_count"`
			Pages int             `json:"page_count"`
		}
		decoded, err := x.fetch(call, &response)
		if !decoded {
			return err
		}
		if err := x.show(response.Items, retainedMessageColumns); err != nil {
			return err
		}
		if page < response.Pages {
			fmt.Fprintf(x.t.err, "page %d of %d, %d retained messages; more with --page %d\n", page, response.Pages, response.Count, page+1)
		}
		return nil
	})
	c.Example = "  firemq ctl retained 'home/+/temperature'\n  firemq ctl retained --largest --count 10"
	c.Flags().IntVar(&page, "page", 1, "page to show")
	c.Flags().IntVar(&size, "count", 100, "messages per page, at most 500")
	c.Flags().IntVar(&truncate, "truncate", 60, "`bytes` of each payload to show, at most 16384")
	c.Flags().BoolVar(&largest, "largest", false, "sort by payload size instead of by topic")
	return c
}

func (x *ctl) deleteRetained(filter string) error {
	body := ops.RetainedSelection{TopicFilter: filter}
	p, _, err := x.perform(ops.DeleteRetained.With(body, x.vhost))
	if err != nil {
		return err
	}
	var done api.RetainedDeletion
	if err := apiclient.Decode(p, &done); err != nil {
		return err
	}
	kept := retainedKept(&done, "deleted")
	if x.asJSON {
		return errors.Join(x.raw(p), kept)
	}
	if kept != nil {
		return kept
	}
	return x.say("%s deleted", count(done.Deleted, "retained message"))
}

// retainedKept returns an error if a deletion is incomplete. d may be nil.
func retainedKept(d *api.RetainedDeletion, deleted string) error {
	if d == nil || d.Refused == 0 {
		return nil
	}
	return fmt.Errorf("%s %s, %d kept: the user's topic permissions do not allow publishing to them",
		count(d.Deleted, "retained message"), deleted, d.Refused)
}
