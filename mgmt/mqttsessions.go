package mgmt

import (
	"math"
	"slices"

	"github.com/firemq/firemq/internal/ops"
	"github.com/firemq/firemq/mgmt/api"
	"github.com/firemq/firemq/mgmt/internal/jsonview"
	"github.com/firemq/firemq/session/mqtt"
)

// maxShownSubscriptions bounds the response for one session.
const maxShownSubscriptions = 1000

// mqttHub returns the MQTT state of the request's broker.
func (r *request) mqttHub() (*mqtt.Hub, error) {
	if r.s.opt.MQTTHub == nil {
		return nil, missing(ops.PathNotFound)
	}
	hub := r.s.opt.MQTTHub(r.s.opt.Broker)
	if hub == nil {
		return nil, r.unavailable(errLeaderChanged.Error())
	}
	return hub, nil
}

// seesUser applies the rule for connections: only monitoring users see those of other users.
func (r *request) seesUser(user string) bool { return user == r.user.Name || r.seesAll() }

func listMQTTSessions(r *request) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	type key struct{ vhost, clientID string }
	var keys []key
	for _, vhost := range r.visible() {
		ids := hub.ClientIDs(vhost, r.seesUser)
		keys = slices.Grow(keys, len(ids))
		for _, id := range ids {
			keys = append(keys, key{vhost, id})
		}
	}
	return listingOf(keys, func(k *key) string { return k.clientID }, func(k *key, _ jsonview.Parts) api.MQTTSession {
		view, exists := hub.Session(k.vhost, k.clientID)
		if !exists || !r.seesUser(view.User) {
			view = mqtt.SessionView{} // it has ended since it was listed
		}
		return r.mqttSession(k.vhost, k.clientID, &view)
	}).named("client_id", false).respond(r)
}

func getMQTTSession(r *request) error {
	hub, err := r.mqttHub()
	if err != nil {
		return err
	}
	vhost, id := r.vars["vhost"], r.vars["client_id"]
	view, exists := hub.Session(vhost, id)
	if !exists {
		return missing(ops.SessionNotFound)
	}
	if !r.seesUser(view.User) {
		return notAuthorised("User not authorised to access object")
	}
	detail := api.MQTTSessionDetail{MQTTSession: r.mqttSession(vhost, id, &view), Subscriptions: []api.MQTTSubscription{}}
	for _, sub := range hub.Subscriptions(vhost, id, maxShownSubscriptions) {
		detail.Subscriptions = append(detail.Subscriptions, api.MQTTSubscription{
			Filter: sub.Filter, QoS: int(sub.QoS), Queue: sub.Queue, Identifier: sub.ID,
			NoLocal: sub.NoLocal, RetainAsPublished: sub.RetainAsPublished,
		})
	}
	return r.ok(detail)
}

func (r *request) mqttSession(vhost, clientID string, v *mqtt.SessionView) api.MQTTSession {
	s := api.MQTTSession{
		ClientID: clientID, VHost: vhost, User: v.User, State: "offline", Prefetch: v.Prefetch, Persistent: v.Persistent,
		ExpiryInterval: v.Expiry, DisconnectedAt: v.Disconnected, SubscriptionCount: v.Subscriptions,
	}
	if v.Connection != nil {
		s.State = "connected"
		s.Connection = v.Connection.Name
		s.Protocol = v.Connection.Protocol
	} else if v.Expiry != math.MaxUint32 { // MQTT's value for no expiry
		s.ExpiresAt = v.Disconnected + 1000*int64(v.Expiry)
	}
	if w := v.Will; w != nil {
		s.Will = &api.MQTTWill{Topic: w.Topic, QoS: int(w.QoS), Retain: w.Retain, Delay: w.Delay, PayloadBytes: w.Size}
	}
	if q, exists := r.s.opt.Broker.Queue(vhost, v.Queue); exists {
		s.Queue = v.Queue
		counts := q.Counts()
		s.Messages = counts.Ready + counts.Unacked
	}
	return s
}
