package oracle

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/firemq/firemq/broker"
	"github.com/firemq/firemq/broker/auth"
	"github.com/firemq/firemq/broker/policy"
	"github.com/firemq/firemq/frames/table"
	"github.com/firemq/firemq/internal/must"
	"github.com/firemq/firemq/server"
	"github.com/firemq/firemq/test/internal/brokertest"
)

// side is one of the two brokers as a script needs it. Any goroutine.
type side interface {
	addr() string
	api() string
	// putUser makes a user with password "pw" or replaces its tags.
	putUser(name, tags string) error
	deleteUser(name string)
	setPermissions(user, vhost, configure, write, read string) error
	clearPermissions(user, vhost string) error
	setTopicPermission(user, vhost, exchange, write, read string) error
	putPolicy(vhost string, p policyDef) error
	deletePolicy(vhost string, p policyDef) error
	setVHostLimit(vhost, limit string, n int) error // negative: none
	setUserLimit(user, limit string, n int) error
	setTracing(vhost string, on bool) error
	setAlarms(memory, disk bool) error // and waits for them
}

// policyDef is a policy, or an operator policy.
type policyDef struct {
	name, pattern, applyTo string
	operator               bool
	priority               int
	definition             table.Table
}

// rabbit is a RabbitMQ node.
type rabbit struct {
	amqp    string
	http    string
	node    *brokertest.RabbitMQ // nil: not ours
	dir     string               // of node
	tracing sync.Mutex           // held while the tracing of a vhost changes
	low     [2]bool              // on memory and disk, see setAlarms
}

// rabbitSettings shortens the interval at which RabbitMQ retries at-least-once dead letters.
const rabbitSettings = "{dead_letter_worker_publisher_confirm_timeout, 2000},"

// startRabbit starts a node, or says why it can't. environment, if it is not "", is a list of the application's
// settings in Erlang's words, {name, value}.
func startRabbit(environment string) (r *rabbit, skip string, err error) {
	if *rabbitFlag != "" {
		amqp, api, _ := strings.Cut(*rabbitFlag, ",")
		r = &rabbit{amqp: amqp, http: api}
		return r, "", r.prepare()
	}
	if _, err := os.Stat(brokertest.RabbitMQProgram("rabbitmq-server")); err != nil {
		return nil, "RabbitMQ is not installed, run make rabbitmq: " + err.Error(), nil
	}
	dir, err := os.MkdirTemp("", "oracle-")
	if err != nil {
		return nil, "", err
	}
	options := rabbitOptions(environment)
	options.Plugins = "rabbitmq_consistent_hash_exchange,rabbitmq_random_exchange,rabbitmq_federation,rabbitmq_federation_management"
	node, err := brokertest.LaunchRabbitMQ(dir, options)
	if err != nil {
		return nil, "", errors.Join(err, os.RemoveAll(dir))
	}
	r = &rabbit{amqp: node.Addr("amqp"), http: node.Addr("http"), node: node, dir: dir}
	if err := r.prepare(); err != nil {
		return nil, "", errors.Join(err, r.stop())
	}
	return r, "", nil
}

func rabbitOptions(environment string) brokertest.RabbitMQOptions {
	// One scheduler without busy waiting: several of them stall each other on a loaded machine.
	const erlangFlags = "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none"
	return brokertest.RabbitMQOptions{
		Listeners: []string{"http"},
		Advanced:  "[{rabbit, [" + strings.TrimSuffix(rabbitSettings+seriesSettings()+environment, ",") + "]}].",
		Env:       []string{"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=" + erlangFlags, "RABBITMQ_CTL_ERL_ARGS=" + erlangFlags},
	}
}

// prepare makes the workers' vhosts.
func (r *rabbit) prepare() error { return r.addVHosts(2 * workers) }

func (r *rabbit) addVHosts(count int) error {
	for w := range count {
		if err := r.call("PUT", "/api/vhosts/"+vhost(w), nil); err != nil {
			return err
		}
		if err := r.setPermissions("guest", vhost(w), ".*", ".*", ".*"); err != nil {
			return err
		}
	}
	return nil
}

// stop kills the node: nothing in its folder is worth an orderly end.
func (r *rabbit) stop() error {
	if r.node == nil {
		return nil
	}
	r.node.Close()
	return os.RemoveAll(r.dir)
}

func (r *rabbit) addr() string { return r.amqp }
func (r *rabbit) api() string  { return r.http }

func (r *rabbit) call(method, path string, body any) error {
	_, err := brokertest.NewAPI("http://"+r.http).Try(method, path, body)
	return err
}

// kick has the broker with that API close the connection that comes from a port, as soon as the API knows it, for a
// reason if that is not "".
func kick(api, port, reason string) error {
	client := brokertest.NewAPI("http://" + api)
	if reason != "" {
		client.Header = http.Header{"X-Reason": {reason}}
	}
	var name string
	err := must.Poll(20*time.Millisecond, awaitLimit, func() error {
		var list []struct{ Name string }
		if err := client.TryGet("/api/connections", &list); err != nil {
			return err
		}
		for _, c := range list {
			if strings.Contains(c.Name, ":"+port+" -> ") {
				name = c.Name
				return nil
			}
		}
		return errors.New("the API lists no connection from port " + port)
	})
	if err == nil {
		_, err = client.Try("DELETE", "/api/connections/"+url.PathEscape(name), nil)
	}
	return err
}

func (r *rabbit) putUser(name, tags string) error {
	return r.call("PUT", "/api/users/"+url.PathEscape(name), map[string]string{"password": "pw", "tags": tags})
}

func (r *rabbit) deleteUser(name string) { r.call("DELETE", "/api/users/"+url.PathEscape(name), nil) }

func (r *rabbit) setPermissions(user, vhost, configure, write, read string) error {
	return r.call("PUT", "/api/permissions/"+vhost+"/"+url.PathEscape(user),
		map[string]string{"configure": configure, "write": write, "read": read})
}

func (r *rabbit) clearPermissions(user, vhost string) error {
	return r.call("DELETE", "/api/permissions/"+vhost+"/"+url.PathEscape(user), nil)
}

func (r *rabbit) setTopicPermission(user, vhost, exchange, write, read string) error {
	return r.call("PUT", "/api/topic-permissions/"+vhost+"/"+url.PathEscape(user),
		map[string]string{"exchange": exchange, "write": write, "read": read})
}

func (p *policyDef) path(vhost string) string {
	kind := "policies"
	if p.operator {
		kind = "operator-policies"
	}
	return "/api/" + kind + "/" + vhost + "/" + url.PathEscape(p.name)
}

func (r *rabbit) putPolicy(vhost string, p policyDef) error {
	return r.call("PUT", p.path(vhost), map[string]any{
		"pattern": p.pattern, "apply-to": p.applyTo, "priority": p.priority, "definition": p.definition.Map(),
	})
}

func (r *rabbit) deletePolicy(vhost string, p policyDef) error {
	return r.call("DELETE", p.path(vhost), nil)
}

func (r *rabbit) setVHostLimit(vhost, limit string, n int) error {
	return r.setLimit("/api/vhost-limits/"+vhost+"/"+limit, n)
}

func (r *rabbit) setUserLimit(user, limit string, n int) error {
	return r.setLimit("/api/user-limits/"+url.PathEscape(user)+"/"+limit, n)
}

// setTracing: RabbitMQ loses one of two changes at the same time, of different vhosts too.
func (r *rabbit) setTracing(vhost string, on bool) error {
	r.tracing.Lock()
	defer r.tracing.Unlock()
	return r.call("PUT", "/api/vhosts/"+vhost, map[string]bool{"tracing": on})
}

func (r *rabbit) setLimit(path string, n int) error {
	if n < 0 {
		return r.call("DELETE", path, nil)
	}
	return r.call("PUT", path, map[string]int{"value": n})
}

func (r *rabbit) setAlarms(memory, disk bool) error {
	limits := [2][2][]string{ // all is well, and low
		{{"set_vm_memory_high_watermark", "0.4"}, {"set_vm_memory_high_watermark", "0"}},
		{{"set_disk_free_limit", "50000000"}, {"set_disk_free_limit", "9000000GB"}},
	}
	for i, low := range [2]bool{memory, disk} {
		if low == r.low[i] {
			continue
		}
		args := limits[i][0]
		if low {
			args = limits[i][1]
		}
		p, err := r.ctl(context.Background(), args)
		if err != nil || p.status != 0 {
			return fmt.Errorf("%q: status %d, %s%s %w", args, p.status, p.out, p.errors, err)
		}
		r.low[i] = low
	}
	return must.Poll(10*time.Millisecond, awaitLimit, func() error {
		if err := r.call("GET", "/api/health/checks/alarms", nil); (err != nil) != (memory || disk) {
			return errors.New("the alarms do not change")
		}
		return nil
	})
}

// fire is a FireMQ in this process, with a journal on disk.
type fire struct {
	s   *server.Server
	dir string
}

// startFire starts a FireMQ with a consumer timeout, 0 for the default.
func startFire(timeout time.Duration) (*fire, error) {
	dir, err := os.MkdirTemp("", "oracle-fire-")
	if err != nil {
		return nil, err
	}
	vhosts := []map[string]any{{"name": "/", "metadata": map[string]any{"description": "Default virtual host"}}} // as a start makes it
	for w := range 2 * workers {
		vhosts = append(vhosts, map[string]any{"name": vhost(w)})
	}
	definitions, err := json.Marshal(map[string]any{"vhosts": vhosts})
	if err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(dir, "definitions.json"), definitions, 0o644); err != nil {
		return nil, err
	}
	s, err := server.Start(context.Background(), server.Options{AMQP: "127.0.0.1:0", HTTP: "127.0.0.1:0", Data: dir, NoSync: true, ConsumerTimeout: timeout, Compatibility: series, Version: "test"})
	if err != nil {
		return nil, err
	}
	return &fire{s, dir}, nil
}

func (f *fire) stop() error {
	ctx, cancel := context.WithTimeout(context.Background(), answerLimit)
	defer cancel()
	return errors.Join(f.s.Shutdown(ctx), os.RemoveAll(f.dir))
}

func (f *fire) addr() string { return f.s.AMQPAddr().String() }
func (f *fire) api() string  { return f.s.HTTPAddr().String() }

func (f *fire) putUser(name, tags string) error {
	users := f.s.Broker().Users()
	err := users.AddUser(name, "pw", tags)
	if errors.Is(err, auth.ErrUserExists) {
		return users.SetTags(name, tags)
	}
	return err
}

func (f *fire) deleteUser(name string) { f.s.Broker().DeleteUser(name) }

func (f *fire) setPermissions(user, vhost, configure, write, read string) error {
	_, err := f.s.Broker().Users().SetPermissions(auth.Permission{User: user, VHost: vhost, Configure: configure, Write: write, Read: read})
	return err
}

func (f *fire) clearPermissions(user, vhost string) error {
	f.s.Broker().Users().ClearPermissions(user, vhost)
	return nil
}

func (f *fire) setTopicPermission(user, vhost, exchange, write, read string) error {
	_, err := f.s.Broker().Users().SetTopicPermission(auth.TopicPermission{User: user, VHost: vhost, Exchange: exchange, Write: write, Read: read})
	return err
}

func (f *fire) putPolicy(vhost string, p policyDef) error {
	made, err := policy.Make(p.name, p.pattern, p.definition, int64(p.priority), p.applyTo, p.operator)
	if err != nil {
		return err
	}
	return plain(f.s.Broker().PutPolicy(broker.PolicyDef{VHost: vhost, Operator: p.operator, Policy: made}))
}

func (f *fire) deletePolicy(vhost string, p policyDef) error {
	return plain(f.s.Broker().DeletePolicy(vhost, p.name, p.operator))
}

func (f *fire) setVHostLimit(vhost, limit string, n int) error {
	return plain(f.s.Broker().SetVHostLimit(vhost, limit, n))
}

func (f *fire) setUserLimit(user, limit string, n int) error {
	return f.s.Broker().Users().SetLimit(user, limit, n)
}

func (f *fire) setTracing(vhost string, on bool) error {
	return plain(f.s.Broker().ChangeVHostMeta(vhost, func(m *broker.VHostMeta) { m.Tracing = on }))
}

func (f *fire) setAlarms(memory, disk bool) error {
	var err error
	if memory {
		err = f.s.SetMemoryLimit("", 0)
	} else {
		err = f.s.SetMemoryLimit("0", 0)
	}
	if err != nil {
		return err
	}
	free := "0"
	if disk {
		free = "9000000GB"
	}
	if err := f.s.SetDiskFreeLimit(free, 0); err != nil {
		return err
	}
	return must.Poll(10*time.Millisecond, awaitLimit, func() error {
		if r := f.s.Resources(); r.MemoryAlarm != memory || r.DiskAlarm != disk {
			return errors.New("the alarms do not change")
		}
		return nil
	})
}

func plain(e *broker.Error) error {
	if e == nil {
		return nil
	}
	return e
}
